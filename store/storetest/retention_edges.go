package storetest

import (
	"fmt"
	"math"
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

// Group i needs only event i+1 of partition i, so no other group or event protects that event. The trims reach it and
// pass it one event at a time.
func trimKeepsForOneGroup(s *subject, outcome store.Outcome) {
	groups := []string{"a", "b", "c"}
	s.createStream(len(groups), groups...)
	for p := range groups {
		s.fillPartition(p, 4)
	}
	for i, group := range groups {
		deliveries := s.fetchEvents(group, 12)
		settlements := settlementsOf(store.Settlement{Outcome: store.Acknowledge}, deliveries...)
		for j, d := range deliveries {
			if d.ID == idAt(i, int64(i+1)) {
				settlements[j].Outcome = outcome
			}
		}
		s.noError(joinErrors(s.settle(group, settlements...), nil))
	}
	for through := int64(1); through <= 4; through++ {
		s.trimAll(through, through, through)
	}
	for i, group := range groups {
		s.repair(group, store.Redrive, map[int][]store.Range{i: {{From: 1, To: 4}}})
		equalList(s, "events of group "+group, s.finishAll(group), []string{idAt(i, int64(i+1))})
	}
}

// Group i has moved back in partition i, so each group is the slowest somewhere.
func trimStopsAtSlowestGroup(s *subject) {
	groups := []string{"a", "b", "c"}
	s.createStream(len(groups), groups...)
	s.ensureConfig(rheo.StreamConfig{MaxAge: time.Hour})
	for p := range groups {
		s.fillPartition(p, 4)
	}
	for i, group := range groups {
		after := []int64{4, 4, 4}
		after[i] = int64(i + 1)
		s.noError(s.store.Seek(s.Context(), s.stream.Name(), group, after))
	}
	_, err := s.store.Trim(s.Context(), store.TrimRequest{
		Stream: s.stream.Name(), Through: []int64{4, 4, 4}, Limit: math.MaxInt32, Retention: store.Retention{MaxAge: time.Hour},
	})
	s.noError(err)
	equalList(s, "first sequences", s.streamInfo().First, []int64{2, 3, 4})
}

// Events 1 to 3 are retained copies, and the log starts at 4. Each group repeats the events after a different
// position.
func repeatAmongKeptEvents(s *subject, repeat func(group string, after int64)) {
	groups := []string{"0", "1", "2", "3"}
	s.createStream(1, groups...)
	s.fillPartition(0, 4)
	for _, group := range groups {
		s.retry("failed", time.Hour, s.fetchNext(group, 1, 2, 3, 4)...)
	}
	s.trimAll(3)
	ids := []string{"0-1", "0-2", "0-3", "0-4"}
	for position, group := range groups {
		repeat(group, int64(position))
		equalList(s, "events after position "+group, s.finishAll(group), ids[position:])
	}
}

func seekAmongKeptEvents(s *subject) {
	repeatAmongKeptEvents(s, func(group string, after int64) { s.seek(group, rheo.Position(fmt.Sprint(after))) })
}

func replayAmongKeptEvents(s *subject) {
	repeatAmongKeptEvents(s, func(group string, after int64) {
		s.repair(group, store.Replay, map[int][]store.Range{0: {{From: after + 1, To: 4}}})
	})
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
