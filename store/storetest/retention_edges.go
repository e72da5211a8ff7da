package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases put what a group needs at every position of a trim's range. Each group and each partition stands for one
// position, so that a few calls cover all combinations.

// Group i replays the events from i on, and partition p is trimmed through p+1 before the group has fetched them.
func trimKeepsReplayedEvents(s *subject) {
	const events = 3
	groups := []string{"1", "2", "3"}
	s.createStream(events, groups...)
	for p := range events {
		s.fillPartition(p, events)
	}
	for i, group := range groups {
		s.finishAll(group)
		s.replay(group, sequencesFrom(int64(i+1)))
	}
	s.trimAll(1, 2, 3)
	for i, group := range groups {
		var want []string
		for p := range events {
			for sequence := int64(i + 1); sequence <= events; sequence++ {
				want = append(want, idAt(p, sequence))
			}
		}
		equalList(s, "events of the group that replays from "+group, sortIDs(s.finishAll(group)), want)
		equal(s, "events that it has missed", s.groupInfo(group).Missed, 0)
		s.checkFinished(group)
	}
}

// Events 1 to 3 are retained copies, and the log starts at 4. Each group replays the events after a different
// position.
func replayAmongKept(s *subject) {
	groups := []string{"0", "1", "2", "3"}
	s.createStream(1, groups...)
	s.fillPartition(0, 4)
	for _, group := range groups {
		s.retry("failed", time.Hour, s.fetchNext(group, 1, 2, 3, 4)...)
	}
	s.trimAll(3)
	ids := []string{"0-1", "0-2", "0-3", "0-4"}
	for position, group := range groups {
		s.repair(group, store.Replay, map[int][]store.Range{0: {{From: int64(position + 1), To: 4}}})
		equalList(s, "events after position "+group, s.finishAll(group), ids[position:])
	}
}

// The group's only retained copy is the last trimmed event. Partition 1 has no other event left.
func replayOfLastKeptEvent(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(0, 3)
	s.fillPartition(1, 2)
	for _, d := range s.fetchEvents("g", 5) {
		if d.Sequence == 2 {
			s.retry("failed", time.Hour, d)
		} else {
			s.ack(d)
		}
	}
	s.trimAll(2, 2)
	equal(s, "events replayed", s.replay("g", sequencesFrom(1)), 3)
	equalList(s, "events", sortIDs(s.finishAll("g")), []string{"0-2", "0-3", "1-2"})
}

// Each group has finished some of the events 1 to 4, and waits for the others. The log then loses events 1 to 3.
func seekAmongKept(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 4)
	type seek struct{ finished, after int64 }
	seeks := []seek{{0, 0}, {0, 1}, {0, 2}, {0, 3}, {2, 0}, {2, 1}, {3, 0}}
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
		s.seek(group, rheo.Position(fmt.Sprint(c.after)))
		want := []string{"0-1", "0-2", "0-3", "0-4"}[max(c.finished, c.after):]
		equalList(s, fmt.Sprintf("events after %+v", c), s.finishAll(group), want)
	}
}

// The seek can go back only to event 5, so it doesn't deliver the dead letter again.
func seekLeavesKeptLetter(s *subject) {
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
	check(s.siblingStream("other"), 1, 2, 3)
}
