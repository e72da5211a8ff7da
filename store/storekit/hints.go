package storekit

import "sync"

// A hint tells the consumers of this process that a stream may have new events, so that they need not wait for their
// next poll. An append calls Wake, and each consumer waits on the channel of Watch. A hint carries no data and may be
// lost: the consumer always asks the store.

// Hubs has a [Hub] for each stream. The zero value is ready. It is safe for concurrent use.
type Hubs struct{ byStream sync.Map }

// Stream returns the hub of a stream.
func (h *Hubs) Stream(name string) *Hub {
	if hub, ok := h.byStream.Load(name); ok {
		return hub.(*Hub)
	}
	hub, _ := h.byStream.LoadOrStore(name, new(Hub))
	return hub.(*Hub)
}

// WakeAll sends a hint to the watchers of all streams. Call it when notifications may have been missed.
func (h *Hubs) WakeAll() {
	h.byStream.Range(func(_, hub any) bool {
		hub.(*Hub).Wake()
		return true
	})
}

// Hub sends hints about new events to consumers of this process. The zero value is ready. It is safe for concurrent use, and
// sending never blocks.
type Hub struct {
	mu       sync.RWMutex
	watchers map[chan struct{}]struct{}
}

// Watch returns a channel that receives a value after each Wake. Several calls of Wake may result in one value. No more values
// come after stop has returned.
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

// Wake sends a hint to every watcher.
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
