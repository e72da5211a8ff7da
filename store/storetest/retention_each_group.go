package storetest

import (
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A trim has to consider every group in every partition. In these cases each group and each partition differs from the
// others, so a store fails if it consults only the first, or confuses two of them.

// fetchPartition fetches n events of one partition, and returns them in log order.
func (s *subject) fetchPartition(group string, partition, n int) []*rheo.Delivery {
	s.Helper()
	var deliveries []*rheo.Delivery
	for len(deliveries) < n {
		more, report := s.fetchReport(group, store.FetchRequest{Max: n - len(deliveries), Partitions: []int{partition}})
		if len(more) == 0 && report.Skipped == 0 {
			break
		}
		deliveries = append(deliveries, more...)
	}
	equal(s, fmt.Sprintf("events of group %s in partition %d", group, partition), len(deliveries), n)
	slices.SortFunc(deliveries, func(a, b *rheo.Delivery) int { return int(a.Sequence - b.Sequence) })
	return deliveries
}

// storedIDs returns the IDs of the events in the log and of the retained copies, in all partitions.
func (s *subject) storedIDs() (ids []string) {
	s.Helper()
	for partition := range s.streamInfo().Config.Partitions {
		events, err := s.tryRead(s.store, partition, 0, store.MaxBatch)
		s.noError(err)
		ids = append(ids, idsOf(events)...)
	}
	return ids
}

func (s *subject) deadLetterIDs(group string) (ids []string) {
	s.Helper()
	for _, letter := range s.deadLetters(group) {
		ids = append(ids, letter.ID)
	}
	return ids
}

// Each event is needed by at most one group. The trims advance one event at a time, so that each event is both the
// first and the last of a trim.
func trimKeepsForEachGroup(s *subject) {
	s.createStream(2, "a", "b")
	s.fillPartition(0, 6)
	s.fillPartition(1, 6)
	rejected := map[string][]string{"a": {"0-1", "1-3"}, "b": {"0-2", "1-5"}}
	delayed := map[string][]string{"a": {"0-3", "1-6"}, "b": {"0-4", "1-2"}}
	for group := range rejected {
		s.settleByID(group, rejected[group], delayed[group])
	}
	for through := int64(1); through <= 6; through++ {
		equal(s, "events removed", s.trim(100, through, through), 2)
	}
	s.trimAll(6, 6)
	s.forgetCachedEvents()
	s.clock.Advance(2 * time.Hour)
	finishRetries := func(group string) {
		s.Helper()
		equalList(s, "dead letters of group "+group, s.deadLetterIDs(group), rejected[group])
		equalList(s, "retries of group "+group, sortIDs(s.finishAll(group)), delayed[group])
		s.trimAll(6, 6) // may remove the copies of those retries, but not the copies next to them
		equalList(s, "dead letters after the retries of group "+group, s.deadLetterIDs(group), rejected[group])
	}
	finishRetries("a")
	s.deleteGroup("a")
	s.trimAll(6, 6)
	finishRetries("b")
	s.redrive("b", s.deadLetters("b")...)
	equalList(s, "redriven events", sortIDs(s.finishAll("b")), rejected["b"])
	s.trimAll(6, 6)
	equalList(s, "events that can be read in the end", s.storedIDs(), nil)
}

// Group "a" is new, and group "b" has moved back. Each is the slowest in some partition.
func trimStopsInEachPartition(s *subject) {
	const n = 300 // a store may remove this many events in several steps
	config := rheo.StreamConfig{Partitions: 3, MaxEvents: 1}
	s.ensureConfig(config)
	for partition := range config.Partitions {
		s.fillPartition(partition, n)
	}
	s.createGroupAfter("a", n-10, 5, 0)
	s.createGroupAfter("b", n, n, n)
	s.noError(s.store.Seek(s.Context(), s.stream.Name(), "b", []int64{n - 20, 7, 1}))
	other := s.siblingStream("other")
	other.createStream(config.Partitions, "idle") // a group of another stream holds nothing back
	trim := func(planned store.Retention, through ...int64) int64 {
		s.Helper()
		removed, err := s.store.Trim(s.Context(), store.TrimRequest{Stream: s.stream.Name(), Through: through, Limit: 1000, Retention: planned})
		s.noError(err)
		return removed
	}
	equal(s, "events removed by a plan with other limits", trim(store.Retention{MaxEvents: 2}, n, n, n), 0)
	equal(s, "events removed one beyond the slowest group", trim(store.Retention{MaxEvents: 1}, 0, 6, 1), 5)
	equal(s, "events removed far beyond it", trim(store.Retention{MaxEvents: 1}, n, n, n), n-20)
	equalList(s, "first sequences", s.streamInfo().First, []int64{n - 19, 6, 1})
}

// The ID of a trimmed event is free even if a group retains a copy. Removing that copy must not free the ID again.
func copyLeavesReusedIDTaken(s *subject) {
	s.createStream(1, "g")
	s.appendEvents(newEvent("a"))
	s.reject("broken", s.fetchNext("g", 1)...)
	s.trimAll(1)
	appendAgain := func(when string) {
		s.Helper()
		equal(s, "sequence of the ID "+when, s.appendEvents(newEvent("a"))[0].Sequence, 2)
	}
	appendAgain("that a dead letter has")
	s.trimAll(1)
	appendAgain("after another trim")
	equal(s, "dead letters discarded", s.repair("g", store.Discard, nil), 1)
	s.trimAll(1)
	appendAgain("after the dead letter has gone")
}

// There are more dead letters than one call of Trim examines, and they come before the copy that is no longer needed.
func copyBehindManyNeededGoes(s *subject) {
	const letters = store.KeptPerTrim + 1
	s.createStream(1, "g")
	s.fillPartition(0, letters+1)
	deliveries := s.fetchPartition("g", 0, letters+1)
	s.reject("broken", deliveries[:letters]...)
	s.trimAll(letters + 1)
	s.ack(deliveries[letters])
	for range 3 {
		s.trimAll(letters + 1)
	}
	if hasInterface[store.KeptCounter](s.store) {
		equal(s, "copies", s.streamInfo().Kept, letters)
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
	for _, through := range []int64{1, 2, 4, 7, n - 1, n} {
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

// The dead letters have the same sequence, but different keys.
func keptLetterBlocksOwnKey(s *subject) {
	s.createStream(2)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	appendToBoth := func(id string) {
		s.appendTo(0, rheo.Event{ID: "a" + id, Key: "a"})
		s.appendTo(1, rheo.Event{ID: "b" + id, Key: "b"})
	}
	appendToBoth("1")
	s.reject("broken", s.fetchEvents("g", 2)...)
	s.trimAll(1, 1)
	s.repair("g", store.Redrive, nil)
	redriven := s.fetchEvents("g", 2)
	equalList(s, "redriven events", sortIDs(deliveredIDs(redriven)), []string{"a1", "b1"})
	appendToBoth("2")
	s.fetchAll("g")
	s.ack(redriven...)
	equalList(s, "later events", sortIDs(s.finishAll("g")), []string{"a2", "b2"})
}
