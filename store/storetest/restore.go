package storetest

import (
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// After a failover or a restore, the database has lost its latest changes, but running processes still remember them.
// These cases check that such a process neither skips new events nor delivers lost ones.

func restoreCases() []testCase {
	return addNeed(restorable, []testCase{
		{name: "the database goes back in time", run: databaseGoesBack},
		{name: "the database goes back in time under a filter", run: filterGoesBack},
		{name: "processes keep the order of keys after the database has gone back", needs: []ability{shared}, run: keysGoBack},
		{name: "the last event of a key is handled last", run: func(s *subject) { lastEventAfterRestore(s, rheo.OrderingKey) }},
		{name: "the last event of an ordered partition is handled last", run: func(s *subject) { lastEventAfterRestore(s, rheo.OrderingPartition) }},
		{name: "an event keeps no progress from before an earlier event of its key", needs: []ability{progressKeeper}, run: progressAfterRestore},
		{name: "a warning says that the log has become shorter", run: warnOfShorterLog},
		{name: "a warning says that the log of a group with a filter has become shorter", run: warnOfShorterFilteredLog},
		{name: "the bounds are right after a restore has undone a trim", run: boundsAfterRestore},
	})
}

// backUp takes a snapshot of the data. Calling restore returns to that snapshot, like a failover to a lagging replica.
func (s *subject) backUp() (restore func()) {
	s.Helper()
	putBack := s.config.BackUp(s.T, s.store, s.clock)
	return func() {
		s.Helper()
		if after := putBack(); after != s.store {
			s.useStore(after)
		}
	}
}

// appendNamed appends n copies of like to partition 0, with the IDs prefix1, prefix2 and so on, and returns those IDs.
func (s *subject) appendNamed(prefix string, n int, like rheo.Event) (ids []string) {
	s.Helper()
	events := make([]rheo.Event, n)
	for i := range events {
		events[i] = like
		events[i].ID = fmt.Sprint(prefix, i+1)
	}
	return idsOf(s.appendTo(0, events...))
}

// New events reuse the sequences of the lost ones, so the process must neither skip those sequences nor deliver the
// events that it has cached for them.
func databaseGoesBack(s *subject) {
	s.createStream(1, "g", "idle")
	s.appendNamed("old ", 2, rheo.Event{})
	held := s.fetchNext("g", 1, 2)
	s.finishAll("idle")
	restore := s.backUp()
	s.appendNamed("lost ", 20, rheo.Event{})
	s.ack(s.fetchNext("g", 3, 4)...)
	s.ack(s.fetchNext("g", 5, 6)...)
	restore()

	for _, d := range held {
		if s.tryAck(s.store, d) != nil { // the restore may have ended the lease
			s.expireLeases()
			s.finishAll("g")
		}
	}
	for _, group := range []string{"g", "idle"} {
		for range 3 {
			equalList(s, "events that are lost", deliveredIDs(s.fetchOnce(group, store.FetchRequest{Max: 2})), nil)
		}
		equal(s, "frontier of "+group, s.frontierOf(group), 2)
	}
	for _, n := range []int{3, 30} { // first fewer events than were lost, then more
		want := s.appendNamed(fmt.Sprint("new ", n, " "), n, rheo.Event{})
		for _, group := range []string{"g", "idle"} {
			equalList(s, "new events of "+group, s.finishAll(group), want)
			s.checkFinished(group)
			equal(s, "missed", s.groupInfo(group).Missed, 0)
		}
	}
}

func filterGoesBack(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"wanted"}}})
	s.appendNamed("old ", 2, rheo.Event{Type: "wanted"})
	s.finishAll("g")
	restore := s.backUp()
	s.appendNamed("lost ", 20, rheo.Event{Type: "other"})
	s.groupInfo("g")
	restore()
	equalList(s, "events that are lost", s.finishAll("g"), nil)
	want := s.appendNamed("new ", 3, rheo.Event{Type: "wanted"})
	equalList(s, "new events", s.finishAll("g"), want)
}

// One process has cached the keys of events that are then lost. Their sequences are reused for events with a different
// key, which a second process leases.
func keysGoBack(s *subject) {
	for _, n := range []int{1, 600} { // a store may take a different path for many events
		group := fmt.Sprint("g", n)
		s.createStream(1)
		s.createGroup(group, rheo.GroupConfig{Start: rheo.End, Ordering: rheo.OrderingKey})
		restore := s.backUp()
		s.appendNamed("lost ", n, rheo.Event{Key: "bob"})
		equal(s, "events of bob", len(s.fetchEvents(group, n)), n)
		restore()

		other := s.joinStore()
		s.appendNamed(group+" placed ", n, rheo.Event{Key: "alice"})
		placed, err := s.tryFetch(other, group, store.FetchRequest{Max: n})
		s.noError(err)
		equal(s, "events of the other process", len(placed), n)
		cancelled := s.appendNamed(group+" cancelled ", 1, rheo.Event{Key: "alice"})
		equalList(s, "events while the other process has earlier ones", deliveredIDs(s.fetchEvents(group, 10)), nil)
		s.noError(s.tryAck(other, placed...))
		equalList(s, "events afterwards", s.finishAll(group), cancelled)
	}
}
