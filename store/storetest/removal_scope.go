package storetest

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A trim or an erasure must consider every group and partition of its stream, and must not touch any other stream. In
// these cases, neighbors have different events or states at the same sequences, so that a mix-up loses an event.

func trimScopeCases() []testCase {
	return []testCase{
		{name: "each group keeps its own dead letters and retries in each partition", run: trimKeepsOwnEvents},
		{name: "each group keeps its many retries in each partition", run: trimKeepsManyForEachGroup},
		{name: "Trim leaves other streams alone", run: func(s *subject) { s.checkOtherStreamAfter(func() { s.trimAll(4) }) }},
	}
}

func eraseScopeCases() []testCase {
	return []testCase{
		{name: "an erasure covers each of its ranges in each group and partition", run: eraseCoversEachGroup},
		{name: "Erase leaves other streams alone", run: func(s *subject) { s.checkOtherStreamAfter(func() { s.erase("alice") }) }},
	}
}

// forgetCachedEvents restarts the store if it can, so that later calls find only what is stored.
func (s *subject) forgetCachedEvents() {
	s.Helper()
	if s.guarantees().Durable {
		s.reopenStore()
	}
}

// settleByID fetches all events of a group. It rejects some, delays others by an hour, and acknowledges the rest.
func (s *subject) settleByID(group string, rejected, delayed []string) {
	s.Helper()
	var settlements []store.Settlement
	for _, d := range s.fetchEvents(group, 1000) {
		settlement := store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge}
		if slices.Contains(rejected, d.ID) {
			settlement = store.Settlement{Lease: d.Lease, Outcome: store.Reject, Reason: "no card"}
		}
		if slices.Contains(delayed, d.ID) {
			settlement = store.Settlement{Lease: d.Lease, Outcome: store.Retry, Reason: "down", Delay: time.Hour}
		}
		settlements = append(settlements, settlement)
	}
	s.noError(joinErrors(s.settle(group, settlements...), nil))
}

func (s *subject) checkDeadLetterIDs(group string, want ...string) {
	s.Helper()
	var got []string
	for _, letter := range s.deadLetters(group) {
		got = append(got, letter.ID)
	}
	equalList(s, "dead letters of group "+group, got, want)
}

// Each call removes one more event per partition, so every event is both the first and the last of a trim.
func trimKeepsOwnEvents(s *subject) {
	s.createStream(2, "a", "b")
	s.fillPartition(0, 5)
	s.fillPartition(1, 5)
	rejected := map[string][]string{"a": {"0-1", "1-4"}, "b": {"0-3", "1-2"}}
	delayed := map[string][]string{"a": {"0-2", "1-5"}, "b": {"0-4", "1-3"}}
	for group := range rejected {
		s.settleByID(group, rejected[group], delayed[group])
	}
	for through := range int64(5) {
		s.trimAll(through+1, through+1)
	}
	s.forgetCachedEvents()
	s.clock.Advance(2 * time.Hour)
	for _, group := range []string{"a", "b"} {
		s.checkDeadLetterIDs(group, rejected[group]...)
		s.redrive(group, s.deadLetters(group)...)
		equalList(s, "events of group "+group, sortIDs(s.finishAll(group)), sortIDs(slices.Concat(rejected[group], delayed[group])))
		s.trimAll(5, 5)
	}
	for partition := range 2 {
		events, err := s.tryRead(s.store, partition, 0, 5)
		s.noError(err)
		equalList(s, "events that can be read in the end", idsOf(events), nil)
	}
}

// With this many retries, a store may move them to a different structure. Only group "b" needs the first two events.
func trimKeepsManyForEachGroup(s *subject) {
	const n = crowdSize + 2
	s.createStream(2, "a", "b")
	delayed := make(map[string][]string)
	for partition := range 2 {
		events := make([]rheo.Event, n)
		for i := range events {
			id := idAt(partition, int64(i+1))
			events[i] = rheo.Event{ID: id, Key: id}
		}
		s.appendTo(partition, events...)
		delayed["a"] = append(delayed["a"], idsOf(events[2:])...)
		delayed["b"] = append(delayed["b"], idsOf(events)...)
	}
	for group := range delayed {
		s.settleByID(group, nil, delayed[group])
	}
	s.appendDirectly(slices.Concat(eventsIn(0, "next"), eventsIn(1, "next"))...)
	for group := range delayed {
		equalList(s, "events behind the retries", s.finishAll(group), []string{"next", "next"})
	}
	for _, through := range []int64{1, 2, n} {
		s.trimAll(through, through)
	}
	s.forgetCachedEvents()
	s.clock.Advance(2 * time.Hour)
	for _, group := range []string{"a", "b"} {
		equalList(s, "events of group "+group, sortIDs(s.finishAll(group)), sortIDs(delayed[group]))
		s.checkFinished(group)
		s.trimAll(n, n)
	}
}

// checkOtherStreamAfter calls remove on one of two streams with the same events. Both have trimmed their first event,
// but only the other stream still needs it as a dead letter.
func (s *subject) checkOtherStreamAfter(remove func()) {
	s.Helper()
	own := s.stream
	other := s.client.Stream("other")
	for _, stream := range []*rheo.Stream{own, other} {
		s.stream = stream
		s.ensureConfig(rheo.StreamConfig{Partitions: 1, IndexKeys: true})
		s.createGroup("g", rheo.GroupConfig{})
		s.appendPeople("alice", "alice", "bob", "alice")
		s.reject("no card", s.fetchNext("g", 1)...)
		s.trimAll(1)
	}
	s.stream = own
	s.repair("g", store.Discard, nil)
	remove()
	s.stream = other
	s.forgetCachedEvents()
	equalList(s, "first sequence", s.streamInfo().First, []int64{2})
	equalList(s, "events", s.allIDs(), []string{"e2", "e3", "e4"})
	equalList(s, "events of a key", s.queryIDs(rheo.Filter{Keys: []string{"alice"}}, rheo.QueryOptions{}), []string{"e2", "e4"})
	s.checkDeadLetterIDs("g", "e1")
	s.repair("g", store.Redrive, nil)
	equalList(s, "events of the group", s.finishAll("g"), []string{"e1", "e2", "e3", "e4"})
}

// The first two events of each partition have been trimmed.
func eraseCoversEachGroup(s *subject) {
	s.createStream(2, "a", "b")
	s.fillPartition(0, 5)
	s.fillPartition(1, 5)
	all := s.allIDs()
	s.settleByID("a", all, nil)
	s.settleByID("b", nil, all)
	s.trimAll(2, 2)
	erased, err := s.stream.Erase(s.Context(), rheo.Filter{IDs: []string{"0-1", "0-3", "0-5", "1-2", "1-4"}})
	s.noError(err)
	equal(s, "events erased", erased, 5)
	left := []string{"0-2", "0-4", "1-1", "1-3", "1-5"}
	equalList(s, "events in the log", s.allIDs(), []string{"0-4", "1-3", "1-5"})
	s.checkDeadLetterIDs("a", left...)
	equal(s, "dead letters that the group counts", s.groupInfo("a").DeadLetters, int64(len(left)))
	equal(s, "unfinished events", s.groupInfo("b").Unfinished, int64(len(left)))
	s.clock.Advance(2 * time.Hour)
	equalList(s, "events that come again", sortIDs(s.finishAll("b")), left)
}
