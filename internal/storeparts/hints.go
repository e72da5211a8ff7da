package storeparts

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/caches"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file passes the hints (wake-up notifications) of a store on to the readers and consumers of its process. Readers get all of them. The consumers of a group
// get those about the events of other processes only as standby.go says.

// Hints has the hints of all streams that somebody watches. The zero value is ready. It is safe for concurrent use.
type Hints struct {
	byStream caches.Weak[StreamHints]
	channels channelSet
}

// Stream returns the hints of a stream.
func (h *Hints) Stream(name string) *StreamHints {
	hints := h.byStream.Get(name)
	hints.channels.Store(&h.channels)
	return hints
}

// WakeAll wakes the watchers of all streams. Call it when hints may have been missed.
func (h *Hints) WakeAll() {
	for hints := range h.byStream.All {
		hints.Wake()
	}
}

// WaitUntilNeeded waits while each watcher has a hint that it has not taken, for at most 250 ms. A second hint would
// tell it nothing, so a store need not ask for changes while its consumers are busy or space their fetches.
func (h *Hints) WaitUntilNeeded(ctx context.Context) {
	const (
		interval = 5 * time.Millisecond
		checks   = 50
	)
	for range checks {
		if h.channels.hasEmpty() {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
	}
}

// NoteFetch notes the result of a fetch. Call it after each one.
func (h *Hints) NoteFetch(r *store.FetchRequest, leased int, report *store.FetchReport, err error) {
	isPartial := len(r.Partitions) > 0 // the others may not serve these partitions
	if leased > 0 || report.Skipped > 0 || err != nil || isPartial {
		h.Stream(r.Stream).changeStandby(r.Group, func(s *standby) { s.noteWork(leased >= r.Max) })
	}
}

// NoteCursors notes the sum of all cursors of a group, as a fetch has found them. Call it before NoteFetch.
func (h *Hints) NoteCursors(stream, group string, sum int64) {
	h.Stream(stream).changeStandby(group, func(s *standby) { s.noteCursors(sum) })
}

// StreamHints has the hints of one stream.
type StreamHints struct {
	all      storekit.Hub               // consumers watch it, too, but do not read from it
	channels atomic.Pointer[channelSet] // shared by all streams

	mu      sync.Mutex
	readers int
	groups  map[string]*groupHints // only groups with consumers
}

type groupHints struct {
	hub       storekit.Hub
	consumers int
	standby   standby
}

// Hub is for a [storekit.Mover], which runs only while the stream has watchers.
func (h *StreamHints) Hub() *storekit.Hub { return &h.all }

// Watch returns a channel with all hints.
func (h *StreamHints) Watch() (hints <-chan struct{}, stop func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.readers++
	hints, unwatch := h.all.Watch()
	h.channels.Load().add(hints)
	return hints, sync.OnceFunc(func() {
		unwatch()
		h.mu.Lock()
		defer h.mu.Unlock()
		h.readers--
		h.channels.Load().remove(hints)
	})
}

// WatchGroup returns the hints for a consumer that also polls at this interval. If that is long, the consumer gets all hints, because it
// would be too late for an event that the others leave. Zero stands for the default of the store.
func (h *StreamHints) WatchGroup(group string, poll time.Duration) (hints <-chan struct{}, stop func()) {
	const longestPoll = 3 * time.Second
	if poll > longestPoll {
		return h.Watch()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.groups == nil {
		h.groups = make(map[string]*groupHints)
	}
	g := h.groups[group]
	if g == nil {
		g = &groupHints{standby: newStandby()}
		h.groups[group] = g
	}
	g.consumers++
	hints, unwatchGroup := g.hub.Watch()
	h.channels.Load().add(hints)
	_, unwatchStream := h.all.Watch()
	return hints, sync.OnceFunc(func() {
		unwatchGroup()
		unwatchStream()
		h.mu.Lock()
		defer h.mu.Unlock()
		g.consumers--
		h.channels.Load().remove(hints)
		if g.consumers == 0 {
			delete(h.groups, group)
		}
	})
}

// Wake sends a hint to every watcher. It is for what this process has done, and for changes other than new events.
func (h *StreamHints) Wake() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, g := range h.groups {
		g.hub.Wake()
	}
	h.all.Wake()
}

// Hear passes on that so many events were appended. Other processes hear that, too.
func (h *StreamHints) Hear(events int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, g := range h.groups {
		if g.standby.countEvents(events) {
			g.hub.Wake()
		}
	}
	h.all.Wake()
}

// IsAwaited reports whether the stream has a reader, or a group that does not stand by.
func (h *StreamHints) IsAwaited() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, g := range h.groups {
		if !g.standby.isOn() {
			return true
		}
	}
	return h.readers > 0
}

func (h *StreamHints) changeStandby(group string, change func(*standby)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	g := h.groups[group]
	if g != nil {
		change(&g.standby)
	}
}

// channelSet has the channels of all readers and consumers.
type channelSet struct {
	mu       sync.Mutex
	channels map[<-chan struct{}]bool
}

func (s *channelSet) add(hints <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.channels == nil {
		s.channels = make(map[<-chan struct{}]bool)
	}
	s.channels[hints] = true
}

func (s *channelSet) remove(hints <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.channels, hints)
}

// hasEmpty reports whether a watcher has taken its last hint.
func (s *channelSet) hasEmpty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for hints := range s.channels {
		if len(hints) == 0 {
			return true
		}
	}
	return false
}
