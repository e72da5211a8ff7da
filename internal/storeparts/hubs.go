package storeparts

import (
	"sync"

	"github.com/rheo-go/rheo/internal/caches"
)

// A wake-up notification ("hint") spares consumers the wait for their next poll. It carries no data and may be lost,
// which is safe because consumers always get their events from the store.

// Hubs keeps one [Hub] per stream. A hub is dropped once nothing watches or references it, so deleted streams leak
// no memory. The zero value is ready to use, and it is safe for concurrent use.
type Hubs struct{ byStream caches.Weak[Hub] }

// Stream returns a stream's hub.
func (h *Hubs) Stream(name string) *Hub { return h.byStream.Get(name) }

// WakeAll wakes the watchers of all streams. Call it when notifications may have been missed.
func (h *Hubs) WakeAll() {
	for hub := range h.byStream.All {
		hub.Wake()
	}
}

// Hub sends wake-up notifications to the consumers in this process. The zero value is ready to use. It is safe for
// concurrent use, and sending never blocks.
type Hub struct {
	mu       sync.RWMutex
	watchers map[chan struct{}]struct{}
}

// Watch returns a channel that receives a value after each Wake, though several wake-ups may be coalesced. Nothing
// is sent after stop returns. Keep a reference to stop for as long as you are watching.
func (h *Hub) Watch() (hints <-chan struct{}, stop func()) {
	c := make(chan struct{}, 1)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.watchers == nil {
		h.watchers = make(map[chan struct{}]struct{})
	}
	h.watchers[c] = struct{}{}
	return c, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.watchers, c)
	}
}

func (h *Hub) isWatched() bool {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return len(h.watchers) > 0
}

// Wake notifies every watcher.
func (h *Hub) Wake() {
	h.mu.RLock()
	defer h.mu.RUnlock()
	for c := range h.watchers {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}
