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

// Every event is a dead letter in one group and a retry in two others. Events 1 to 4 are retained copies, so a range can
// begin among the copies and end in the log.
func eraseCoversEachRange(s *subject) {
	const n = 9
	retrying := []string{"retries", "retries-too"}
	s.createStream(2, append([]string{"dead"}, retrying...)...)
	for partition := range 2 {
		for range n {
			s.fillPartition(partition, 1) // a store may keep the events of one append together
		}
		s.reject("broken", s.fetchPartition("dead", partition, n)...)
		for _, group := range retrying {
			s.retry("down", time.Hour, s.fetchPartition(group, partition, n)...)
		}
	}
	s.trimAll(4, 4)
	equal(s, "events erased first", s.eraseRanges(map[int][]store.Range{1: {{From: 6, To: 6}}}), 1)
	equal(s, "events erased", s.eraseRanges(map[int][]store.Range{
		0: {{From: 1, To: 2}, {From: 4, To: 5}, {From: 7, To: 9}},
		1: {{From: 2, To: 8}},
	}), 13)
	left := []string{"0-3", "0-6", "1-1", "1-9"}
	equalList(s, "events that are left", s.storedIDs(), left)
	equalList(s, "events in the log", s.allIDs(), []string{"0-6", "1-9"})
	equalList(s, "dead letters", s.deadLetterIDs("dead"), left)
	equal(s, "dead letters that the group counts", s.groupInfo("dead").DeadLetters, int64(len(left)))
	for _, group := range retrying {
		equal(s, "pending events of group "+group, len(s.readPendingPages(group, 100)), len(left))
		equal(s, "unfinished events of group "+group, s.groupInfo(group).Unfinished, int64(len(left)))
	}
	s.clock.Advance(2 * time.Hour)
	for _, group := range retrying {
		deliveries := s.fetchEvents(group, 2*n)
		equalList(s, "events of group "+group, sortIDs(deliveredIDs(deliveries)), left)
		for _, d := range deliveries {
			equal(s, "last error of "+d.ID, d.LastError, "down")
		}
	}
}

// A replay reopens erased events too, until a fetch skips them. A trim in between must still keep the events next to
// them.
func trimPassesErasedInReplay(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 4)
	s.finishAll("g")
	s.eraseRanges(map[int][]store.Range{0: {{From: 1, To: 1}, {From: 3, To: 3}}})
	s.repair("g", store.Replay, map[int][]store.Range{0: {{From: 1, To: 4}}})
	s.trimAll(4)
	equalList(s, "events that come again", s.finishAll("g"), []string{"0-2", "0-4"})
	s.checkFinished("g")
}

// A store may cancel this many scheduled events in several steps.
func eraseReachesAllScheduled(s *subject) {
	const n = 150
	s.createStream(1)
	events := make([]rheo.ScheduledEvent, n)
	for i := range events {
		events[i] = s.laterEvents(time.Hour, fmt.Sprint("e", i))[0]
		events[i].Key = "alice"
	}
	s.schedule(events...)
	s.schedule(s.laterEvents(time.Hour, "other")...)
	equal(s, "events erased", s.erase("alice"), n)
	s.checkScheduled("other")
}
