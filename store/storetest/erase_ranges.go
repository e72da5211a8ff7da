package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// One erasure can cover several ranges in several partitions, and a range can begin among the retained copies and end
// in the log. These cases check both ends of each range, and everything in between.

func (s *subject) eraseInRanges(ranges map[int][]store.Range) int64 {
	s.Helper()
	n, err := s.store.Erase(s.Context(), store.EraseRequest{Stream: s.stream.Name(), Ranges: ranges})
	s.noError(err)
	return n
}

// Every event is a dead letter in one group and a retry in another. Events 1 to 4 are retained copies.
func eraseCoversEachRange(s *subject) {
	const n = 9
	s.createStream(2, "dead", "retries")
	for partition := range 2 {
		for range n {
			s.fillPartition(partition, 1) // a store may keep the events of one append together
		}
		s.reject("broken", s.fetchPartition("dead", partition, n)...)
		s.retry("down", time.Hour, s.fetchPartition("retries", partition, n)...)
	}
	s.trimAll(4, 4)
	equal(s, "events erased first", s.eraseInRanges(map[int][]store.Range{1: {{From: 6, To: 6}}}), 1)
	equal(s, "events erased", s.eraseInRanges(map[int][]store.Range{
		0: {{From: 1, To: 2}, {From: 4, To: 5}, {From: 7, To: 9}},
		1: {{From: 2, To: 8}},
	}), 13)
	left := []string{"0-3", "0-6", "1-1", "1-9"}
	equalList(s, "events that are left", s.storedIDs(), left)
	equalList(s, "dead letters", s.deadLetterIDs("dead"), left)
	equal(s, "pending events", len(s.readPendingPages("retries", 100)), len(left))
	s.clock.Advance(2 * time.Hour)
	equalList(s, "retries", sortIDs(s.finishAll("retries")), left)
}

// A replay reopens erased events too, until a fetch skips them. A trim in between must still keep the events next to
// them.
func trimPassesErasedInReplay(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 4)
	s.finishAll("g")
	s.eraseInRanges(map[int][]store.Range{0: {{From: 1, To: 1}, {From: 3, To: 3}}})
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
