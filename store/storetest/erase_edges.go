package storetest

import (
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases check that Erase reaches every event of its request, and leaves the neighbouring events as they were.

// eraseRanges bypasses the client, which would search again for the events that one call has left behind.
func (s *subject) eraseRanges(ranges map[int][]store.Range) int64 {
	s.Helper()
	n, err := s.store.Erase(s.Context(), store.EraseRequest{Stream: s.stream.Name(), Ranges: ranges})
	s.noError(err)
	return n
}

func eraseReachesEveryRange(s *subject) {
	s.createStream(2, "g", "other")
	s.fillPartition(0, 5)
	s.fillPartition(1, 5)
	for _, group := range []string{"g", "other"} {
		s.retry("failed", time.Hour, s.fetchEvents(group, 10)...)
	}
	equal(s, "events erased", s.eraseRanges(map[int][]store.Range{
		0: {{From: 1, To: 1}, {From: 3, To: 4}}, 1: {{From: 2, To: 3}, {From: 5, To: 5}},
	}), 6)
	want := []string{"0-2", "0-5", "1-1", "1-4"}
	equalList(s, "events that are left", s.allIDs(), want)
	s.clock.Advance(2 * time.Hour)
	for _, group := range []string{"g", "other"} {
		equal(s, "pending events of group "+group, len(s.readPendingPages(group, 10)), len(want))
		deliveries := s.fetchEvents(group, 10)
		equalList(s, "events of group "+group, sortIDs(deliveredIDs(deliveries)), want)
		for _, d := range deliveries {
			equal(s, "last error of "+d.ID, d.LastError, "failed")
		}
	}
}

// A store may erase a thousand events at a time.
func eraseOfLongRange(s *subject) {
	const last = 1003
	s.createStream(1, "g")
	s.fillPartition(0, last)
	s.fetchEvents("g", last)
	equal(s, "events erased", s.eraseRanges(map[int][]store.Range{0: {{From: 2, To: last - 1}}}), last-2)
	equalList(s, "events that are left", s.allIDs(), []string{idAt(0, 1), idAt(0, last)})
	equal(s, "pending events", len(s.readPendingPages("g", 10)), 2)
}

// Each round fetches three events, and erases a different one of them while they are being handled.
func eraseInBatch(s *subject) {
	s.createStream(1, "g")
	for erased := range 3 {
		s.fillPartition(0, 3)
		batch := s.fetchEvents("g", 3)
		sequence := batch[erased].Sequence
		s.eraseRanges(map[int][]store.Range{0: {{From: sequence, To: sequence}}})
		for i, err := range s.settle("g", settlementsOf(store.Settlement{Outcome: store.Acknowledge}, batch...)...) {
			what := fmt.Sprintf("the lease of event %d is stale after erasing event %d (%v)", batch[i].Sequence, sequence, err)
			equal(s, what, errors.Is(err, rheo.ErrStaleLease), i == erased)
		}
		s.checkFinished("g")
	}
}

// The IDs are ascending UUIDv7s, because a store may have no index entry for such an ID until the event is erased.
func trimEndsBeforeErased(s *subject) {
	s.createStream(1, "g")
	now := s.clock.Now().UnixMilli()
	id := func(n int) string { return fmt.Sprintf("%08x-%04x-7000-8000-%012x", now>>16, now&0xffff, n) }
	s.appendTo(0, rheo.Event{ID: id(1), Key: "alice"}, rheo.Event{ID: id(2), Key: "alice"}, rheo.Event{ID: id(3), Key: "bob"})
	s.ack(s.fetchNext("g", 1)...)
	s.erase("alice")
	s.trimAll(1)
	equal(s, "sequence of the erased ID", s.appendTo(0, newEvent(id(2)))[0].Sequence, 2)
	equalList(s, "events of the group", s.finishAll("g"), []string{id(3)})
	equal(s, "events that the group has missed", s.groupInfo("g").Missed, 0)
}
