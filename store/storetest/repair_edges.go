package storetest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Events 1 to 3 are replayed and not yet fetched, and event 4 is new. Each group gives up one subset of the three.
func giveUpOfReplayedSubsets(s *subject) {
	const replayed = 3
	s.createStream(1)
	s.fillPartition(0, replayed+1)
	for subset := 1; subset < 1<<replayed; subset++ {
		group := fmt.Sprintf("%03b", subset)
		s.createGroup(group, rheo.GroupConfig{})
		s.ack(s.fetchNext(group, 1, 2, 3)...)
		s.replay(group, sequencesFrom(1))
		var ranges []store.Range
		var dead, left []int64
		for sequence := int64(1); sequence <= replayed; sequence++ {
			if subset&(1<<(sequence-1)) == 0 {
				left = append(left, sequence)
			} else {
				dead = append(dead, sequence)
				ranges = store.ExtendRanges(ranges, sequence)
			}
		}
		if slices.Contains(dead, replayed) { // the range goes on to event 4, which must stay new
			ranges = store.ExtendRanges(ranges, replayed+1)
		}
		equal(s, "events given up", s.repair(group, store.GiveUp, map[int][]store.Range{0: ranges}), int64(len(dead)))
		s.checkDeadLetters(group, dead...)
		got := slices.Sorted(slices.Values(sequencesOf(s.fetchEvents(group, 10))))
		equalList(s, "events of group "+group, got, append(left, replayed+1))
	}
}

// The selected event has been erased since the replay, so there is nothing to give up.
func giveUpOfNoReplayedEvent(s *subject) {
	s.createFinished(3)
	s.replay("g", sequencesFrom(1))
	second := map[int][]store.Range{0: {{From: 2, To: 2}}}
	s.eraseRanges(second)
	s.repair("g", store.GiveUp, second)
	equalList(s, "events", s.finishAll("g"), []string{"0-1", "0-3"})
}

// The leases of a batch have expired, but nobody has taken its events.
func giveUpInExpiredBatch(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	d := s.fetchNext("g", 1, 2, 3)
	s.expireLeases()
	equal(s, "events given up", s.giveUpInFlight(d[1]), 1)
	results := s.settle("g", settlementsOf(store.Settlement{Outcome: store.Acknowledge}, d...)...)
	s.checkError("the event that was given up", results[1], rheo.ErrStaleLease)
	s.noError(errors.Join(results[0], results[2]))
	s.checkDeadLetters("g", 2)
}

// Event 1 waits for an hour, and so many events of its key wait behind it that a store may queue them separately. Each
// repair ends the wait, so the rest of the key must come at once, and only once.
func repairFreesLongQueue(s *subject) {
	const events = 2 * crowdSize
	first := map[int][]store.Range{0: {{From: 1, To: 1}}}
	repairs := []struct {
		group string
		next  int64
		run   func(group string)
	}{
		{"replay of one", 1, func(g string) { s.repair(g, store.Replay, first) }},
		{"replay of all", 1, func(g string) { s.repair(g, store.Replay, nil) }},
		{"give up", 2, func(g string) { s.repair(g, store.GiveUp, first) }},
		{"seek", 2, func(g string) { s.seek(g, "1") }},
		{"erase", 2, func(string) { s.eraseRanges(first) }}, // last, because it changes the stream
	}
	s.createStream(1)
	s.appendCycle(events, "a")
	for _, r := range repairs {
		s.createGroup(r.group, rheo.GroupConfig{Ordering: rheo.OrderingKey})
		d := s.fetchEvents(r.group, events)
		s.retry("failed", time.Hour, d[0])
		s.release(d[1:]...)
		s.fetchAll(r.group)
		r.run(r.group)
		if finder, ok := s.store.(store.DueFinder); ok { // an idle consumer fetches only if it is told to
			due, err := finder.FindDue(s.Context(), []store.GroupName{{Stream: s.stream.Name(), Group: r.group}})
			s.noError(err)
			equal(s, "due groups after the repair "+r.group, len(due), 1)
		}
		next := r.next
		for d = s.fetchEvents(r.group, events); len(d) > 0; d = s.fetchEvents(r.group, events) {
			for _, one := range d {
				equal(s, "next event after the repair "+r.group, one.Sequence, next)
				next++
			}
			s.ack(d...)
		}
		equal(s, "last event after the repair "+r.group, next-1, events)
		s.clock.Advance(2 * time.Hour)
		s.fetchAll(r.group)
	}
}
