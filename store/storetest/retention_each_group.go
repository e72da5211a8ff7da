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

// leaveUnfinished handles the first n events of a partition. One becomes a dead letter, one waits for an hour, and the
// others are acknowledged.
func (s *subject) leaveUnfinished(group string, partition, n int, deadLetter, retry int64) {
	s.Helper()
	deliveries := s.fetchPartition(group, partition, n)
	s.reject("broken", deliveries[deadLetter-1])
	s.retry("down", time.Hour, deliveries[retry-1])
	s.ack(slices.DeleteFunc(deliveries, func(d *rheo.Delivery) bool { return d.Sequence == deadLetter || d.Sequence == retry })...)
}

// Each event is needed by at most one group. The trims advance one event at a time, so that each event is both the
// first and the last of a trim.
func trimKeepsForEachGroup(s *subject) {
	s.createStream(2, "a", "b")
	s.fillPartition(0, 6)
	s.fillPartition(1, 6)
	s.leaveUnfinished("a", 0, 6, 1, 3)
	s.leaveUnfinished("b", 0, 6, 2, 4)
	s.leaveUnfinished("a", 1, 6, 3, 6)
	s.leaveUnfinished("b", 1, 6, 5, 2)
	for through := int64(1); through <= 6; through++ {
		equal(s, "events removed", s.trim(100, through, through), 2)
	}
	s.trimAll(6, 6)
	s.clock.Advance(2 * time.Hour)
	equalList(s, "dead letters of group a", s.deadLetterIDs("a"), []string{"0-1", "1-3"})
	equalList(s, "retries of group a", sortIDs(s.finishAll("a")), []string{"0-3", "1-6"})

	s.trimAll(6, 6) // may remove the copies of those retries, but not the copies next to them
	equalList(s, "dead letters of group a after its retries", s.deadLetterIDs("a"), []string{"0-1", "1-3"})
	s.deleteGroup("a")
	s.trimAll(6, 6)
	equalList(s, "dead letters of group b", s.deadLetterIDs("b"), []string{"0-2", "1-5"})
	equalList(s, "retries of group b", sortIDs(s.finishAll("b")), []string{"0-4", "1-2"})
}

func trimStopsInEachPartition(s *subject) {
	const n = 300 // a store may remove this many events in several steps
	config := rheo.StreamConfig{Partitions: 3, MaxEvents: 1}
	s.ensureConfig(config)
	for partition := range config.Partitions {
		s.fillPartition(partition, n)
	}
	s.createGroupAfter("a", n-10, 5, 0)
	s.createGroupAfter("b", n-20, 7, 1)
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

// Each group has finished some of the events 1 to 4, and waits for the others. The log then loses events 1 to 3.
func seekAmongKept(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 4)
	type seek struct{ finished, after int64 }
	seeks := []seek{{0, 0}, {0, 2}, {0, 3}, {2, 0}, {2, 1}, {3, 0}}
	for _, c := range seeks {
		group := fmt.Sprint(c.finished, "-", c.after)
		s.createGroup(group, rheo.GroupConfig{})
		deliveries := s.fetchNext(group, 1, 2, 3, 4)
		s.ack(deliveries[:c.finished]...)
		s.retry("down", time.Hour, deliveries[c.finished:]...)
	}
	equal(s, "events removed", s.trim(100, 3), 3)
	for _, c := range seeks {
		group := fmt.Sprint(c.finished, "-", c.after)
		s.noError(s.store.Seek(s.Context(), s.stream.Name(), group, []int64{c.after}))
		want := []string{"0-1", "0-2", "0-3", "0-4"}[max(c.finished, c.after):]
		equalList(s, fmt.Sprintf("events after %+v", c), s.finishAll(group), want)
	}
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
