package storeparts

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/caches"
	"github.com/rheo-go/rheo/store"
)

// This file forwards a store's wake-up notifications ("hints") to the readers and consumers in this process. Readers
// receive every notification. A group's consumers go on standby when other processes keep fetching the events first,
// and then receive only some of the notifications about other processes' appends; see standby.go.

// Hints distributes the notifications for all watched streams. The zero value is ready to use, and it is safe for
// concurrent use.
type Hints struct {
	byStream caches.Weak[StreamHints]
	channels channelSet
}

// Stream returns the notifier for one stream.
func (h *Hints) Stream(name string) *StreamHints {
	hints := h.byStream.Get(name)
	hints.channels.Store(&h.channels)
	return hints
}

// WakeAll wakes the watchers of all streams. Call it when notifications may have been missed.
func (h *Hints) WakeAll() {
	for hints := range h.byStream.All {
		hints.Wake()
	}
}

// WaitUntilNeeded blocks for up to 250 ms while every watcher still has an unread notification. Another notification
// would tell them nothing new, so a store can use this to avoid checking for changes while its consumers are busy or
// are spacing out their fetches.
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

// NoteFetch updates the group's standby state. Call it after every fetch.
func (h *Hints) NoteFetch(r *store.FetchRequest, leased int, report *store.FetchReport, err error) {
	// A consumer of only some partitions never goes on standby, because other processes may not serve those partitions.
	isPartial := len(r.Partitions) > 0
	if leased > 0 || report.Skipped > 0 || err != nil || isPartial {
		h.Stream(r.Stream).changeStandby(r.Group, func(s *standby) { s.noteWork(leased >= r.Max) })
	}
}

// NoteCursors records the sum of a group's cursors, as a fetch found them. Call it before NoteFetch.
func (h *Hints) NoteCursors(stream, group string, sum int64) {
	h.Stream(stream).changeStandby(group, func(s *standby) { s.noteCursors(sum) })
}

// StreamHints distributes the notifications for one stream.
type StreamHints struct {
	// all notifies the readers. Consumers register with it too, but only so that the stream counts as watched.
	all      Hub
	channels atomic.Pointer[channelSet] // shared by all streams

	mu      sync.Mutex
	readers int
	groups  map[string]*groupHints // only groups with consumers
}

type groupHints struct {
	hub       Hub
	consumers int
	standby   standby
}

// Hub returns the hub to pass to a [Mover], which runs only while the stream has watchers.
func (h *StreamHints) Hub() *Hub { return &h.all }

// Watch returns a channel that receives all of the stream's notifications.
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

// WatchGroup returns the notifications for a consumer that also polls at the given interval, where zero means the
// store's default. A consumer that polls rarely never goes on standby, because it would take too long to find an event
// that the other processes have left.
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

// Wake notifies every watcher, even those on standby. Use it for this process's own writes, and for changes other than
// new events.
func (h *StreamHints) Wake() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, g := range h.groups {
		g.hub.Wake()
	}
	h.all.Wake()
}

// Hear reports that the given number of events were appended. Since other processes get the same news, consumers on
// standby are usually not woken.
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

// IsAwaited reports whether the stream has a reader, or a group that is not on standby.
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

// hasEmpty reports whether any watcher has no unread notification.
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
