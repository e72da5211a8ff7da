// Package selective wakes a group only for the events that its filter selects.
//
// On most stores, a notification says only that a stream has changed. If twenty groups each want a different event
// type, every event would cause twenty fetches, nineteen of them useless. Instead, a client reads new events once for
// all groups (reader.go), and a group that skips most events ignores notifications until the reader finds a match. The
// group still polls, which skips the other events in bulk.
//
// This affects only latency and cost, because the store decides what a fetch returns. When in doubt, a group is woken.
package selective

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

const (
	// A group uses the shared reader if it has recently skipped more than skippedPerLeased events per leased event.
	// Other groups would gain too little to justify the extra latency.
	skippedPerLeased = 3
	// recentEvents is about how many events count as recent.
	recentEvents = 64
)

// Streams holds one client's subscriptions. The zero value is ready to use, and safe for concurrent use.
type Streams struct {
	mu     sync.Mutex // also guards the fields of each stream
	byName map[string]*stream
}

type stream struct {
	subscriptions int
	filters       map[*Subscription][]store.Predicate // of the subscriptions that use the reader
	stopReader    func()                              // nil while there are no filters
	reads         int                                 // since the last TakeReadCounts
}

// Subscription tells one fetch loop whether a notification is worth a fetch. Only that loop may call its methods. A nil
// Subscription wants all notifications.
type Subscription struct {
	streams *Streams
	stream  *stream
	name    string
	log     Log
	wake    chan<- struct{}

	skipped, leased int64 // by recent fetches
	usesReader      bool
	hasMatch        atomic.Bool // the reader found a match since the last fetch started
}

// Subscribe adds a consumer of a stream, and signals wake when WantsNotifications becomes true. Call Close when done.
func (all *Streams) Subscribe(name string, log Log, wake chan<- struct{}) *Subscription {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byName == nil {
		all.byName = make(map[string]*stream)
	}
	if all.byName[name] == nil {
		all.byName[name] = &stream{filters: make(map[*Subscription][]store.Predicate)}
	}
	all.byName[name].subscriptions++
	return &Subscription{streams: all, stream: all.byName[name], name: name, log: log, wake: wake}
}

// TakeReadCounts returns how often each stream has been read since the last call.
func (all *Streams) TakeReadCounts() map[string]int {
	all.mu.Lock()
	defer all.mu.Unlock()
	counts := make(map[string]int)
	for name, s := range all.byName {
		if s.reads > 0 {
			counts[name] = s.reads
			s.reads = 0
		}
	}
	return counts
}

// Close ends the subscription.
func (s *Subscription) Close() {
	if s == nil {
		return
	}
	s.leaveReader()
	s.streams.mu.Lock()
	defer s.streams.mu.Unlock()
	s.stream.subscriptions--
	if s.stream.subscriptions == 0 {
		delete(s.streams.byName, s.name)
	}
}

// WantsNotifications reports whether the group may have a new event.
func (s *Subscription) WantsNotifications() bool {
	return s == nil || !s.usesReader || s.hasMatch.Load()
}

// BeginFetch must be called before each fetch. The fetch finds existing events, and the reader finds later ones.
func (s *Subscription) BeginFetch(ctx context.Context, filter []store.Predicate) {
	if s == nil {
		return
	}
	s.hasMatch.Store(false)
	isSelective := len(filter) > 0 && s.skipped > skippedPerLeased*s.leased
	if isSelective && s.hasOtherGroups() {
		s.joinReader(ctx, filter)
	} else {
		s.leaveReader()
	}
}

// EndFetch records the result of a fetch.
func (s *Subscription) EndFetch(leased int, report *store.FetchReport) {
	if s == nil {
		return
	}
	s.leased += int64(leased)
	s.skipped += report.Skipped
	for s.leased+s.skipped > recentEvents {
		s.leased /= 2
		s.skipped /= 2
	}
	if report.KeyWaits { // the fetch left an event that the reader won't report again
		s.hasMatch.Store(true)
	}
}

func (s *Subscription) hasOtherGroups() bool {
	s.streams.mu.Lock()
	defer s.streams.mu.Unlock()
	return s.stream.subscriptions > 1
}

// joinReader registers the filter, and starts the stream's reader if necessary.
func (s *Subscription) joinReader(ctx context.Context, filter []store.Predicate) {
	s.usesReader = true
	s.streams.mu.Lock()
	defer s.streams.mu.Unlock()
	s.stream.filters[s] = filter
	if s.stream.stopReader == nil {
		s.stream.stopReader = startReader(ctx, s.log, s.wakeMatching)
	}
}

// leaveReader unregisters the filter. The last subscription to leave stops the reader and waits for it.
func (s *Subscription) leaveReader() {
	if !s.usesReader {
		return
	}
	s.usesReader = false
	stop := func() {}
	s.streams.mu.Lock()
	delete(s.stream.filters, s)
	if len(s.stream.filters) == 0 {
		stop = s.stream.stopReader
		s.stream.stopReader = nil
	}
	s.streams.mu.Unlock()
	stop()
}

// wakeMatching is the reader's callback. It wakes every subscription of the stream whose filter matches.
func (s *Subscription) wakeMatching(matches Matcher) {
	s.streams.mu.Lock()
	s.stream.reads++
	filters := maps.Clone(s.stream.filters)
	s.streams.mu.Unlock()
	for other, filter := range filters {
		if matches(filter) {
			other.hasMatch.Store(true)
			timing.TrySend(other.wake)
		}
	}
}
