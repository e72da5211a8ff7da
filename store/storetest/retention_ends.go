package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases put the events that a group needs at the ends of what a trim removes, and in more than one partition.
func retentionEndCases() []testCase {
	return []testCase{
		{name: "a dead letter is kept at each place of a trim", run: func(s *subject) { keptAtEachPlace(s, store.Reject) }},
		{name: "a retry is kept at each place of a trim", run: func(s *subject) { keptAtEachPlace(s, store.Retry) }},
		{name: "a leased event is kept at each place of a trim", run: func(s *subject) { keptAtEachPlace(s, "") }},
		{name: "short trims keep all of many retries", run: shortTrimsKeepRetries},
		{name: "a kept dead letter blocks its own key after a redrive", run: keptLetterBlocksOwnKey},
		{name: "a seek leaves each kept dead letter and event that waits", needs: []ability{openKeeper}, run: seekLeavesAllKept},
		{name: "a trim stops in the partition that has moved back since its plan", needs: []ability{openKeeper}, run: trimMeetsPartitionSeek},
	}
}

// Each partition has three events, and the group needs a different one in each. That event is settled with the outcome,
// or stays leased if there is none. One stream is trimmed at once, and the other event by event.
func keptAtEachPlace(s *subject, outcome store.Outcome) {
	check := func(s *subject, trims ...int64) {
		s.createStream(3, "g")
		for partition := range 3 {
			s.fillPartition(partition, 3)
		}
		for _, d := range s.fetchEvents("g", 9) {
			if d.Sequence != int64(d.Partition+1) {
				s.ack(d)
			} else if outcome != "" {
				s.noError(s.trySettle(s.store, store.Settlement{Outcome: outcome, Delay: time.Hour}, d))
			}
		}
		for _, through := range trims {
			s.trimAll(through, through, through)
		}
		s.repair("g", store.Redrive, nil)
		s.clock.Advance(2 * time.Hour)
		equalList(s, fmt.Sprint("events after the trims ", trims), sortIDs(s.finishAll("g")), []string{"0-1", "1-2", "2-3"})
	}
	check(s, 3)
	check(s.secondStream(), 1, 2, 3)
}

// With this many retries, a store may keep each in a row of its own.
func shortTrimsKeepRetries(s *subject) {
	const waiting = 100
	s.createWaiting(rheo.GroupConfig{}, waiting, "ab")
	for _, through := range []int64{1, 3, 6, waiting - 1, waiting} {
		s.trimAll(through)
	}
	s.clock.Advance(2 * time.Hour)
	equal(s, "events", len(s.finishAll("g")), waiting)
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

// The seek can go back only to event 5, so it doesn't deliver the dead letter again.
func seekLeavesAllKept(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 5)
	d := s.fetchNext("g", 1, 2, 3, 4, 5)
	s.retry("failed", time.Hour, d[0], d[3])
	s.reject("broken", d[1], d[4])
	s.trimAll(4)
	s.noError(s.store.Seek(s.Context(), s.stream.Name(), "g", []int64{0}))
	s.checkDeadLetters("g", 2)
	equalList(s, "events", sortIDs(s.finishAll("g")), []string{"0-1", "0-3", "0-4", "0-5"})
}

// The plan removes one event from partition 0, and five from partition 1, of which the seek wants the last again.
func trimMeetsPartitionSeek(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(0, 2)
	s.fillPartition(1, 6)
	s.finishAll("g")
	s.ensureConfig(rheo.StreamConfig{MaxEvents: 2})
	s.trimLate(func() { s.noError(s.store.Seek(s.Context(), s.stream.Name(), "g", []int64{2, 4})) })
	equalList(s, "events delivered", s.finishAll("g"), []string{"1-5", "1-6"})
}
