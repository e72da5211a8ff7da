package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A store may settle consecutive events of one fetch together. In these cases such events differ in a single respect,
// which the store must not take from the first of them.

func neighboursKeepAttempts(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 3)
	for outcome, want := range map[store.Outcome]string{
		store.Retry:   "due: map[1:3 2:2 3:3], dead: map[]",
		store.Reject:  "due: map[], dead: map[1:2 2:1 3:2]",
		store.Release: "due: map[1:2 2:1 3:2], dead: map[]",
	} {
		group := string(outcome)
		s.createGroup(group, rheo.GroupConfig{MaxAttempts: 3})
		d := s.fetchNext(group, 1, 2, 3)
		s.retry("failed", 0, d[0], d[2])
		s.release(d[1])
		s.settleAll(store.Settlement{Outcome: outcome}, s.fetchNext(group, 1, 2, 3))
		due, dead := make(map[int64]int), make(map[int64]int)
		for _, again := range s.fetchEvents(group, 3) {
			due[again.Sequence] = again.Attempt
		}
		for _, letter := range s.deadLetters(group) {
			dead[letter.Sequence] = letter.Attempts
		}
		equal(s, "attempts by sequence after the outcome "+group, fmt.Sprint("due: ", due, ", dead: ", dead), want)
	}
}

func neighboursKeepDelays(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	settlements := settlementsOf(store.Settlement{Outcome: store.Retry}, s.fetchNext("g", 1, 2, 3)...)
	for i, delay := range []time.Duration{2 * time.Hour, time.Hour, 3 * time.Hour} {
		settlements[i].Delay = delay
	}
	s.noError(joinErrors(s.settle("g", settlements...), nil))
	for _, sequence := range []int64{2, 1, 3} {
		s.clock.Advance(time.Hour + time.Minute)
		s.ack(s.fetchAll("g", sequence)...)
	}
}

func neighboursKeepProgress(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	s.retry("earlier", 0, s.fetchNext("g", 1, 2, 3)...)
	settlements := settlementsOf(store.Settlement{Outcome: store.Release}, s.fetchNext("g", 1, 2, 3)...)
	settlements[1].Continues = true
	s.noError(joinErrors(s.settle("g", settlements...), nil))
	var texts []string
	for _, e := range s.readPendingPages("g", 10) {
		texts = append(texts, e.LastError)
	}
	equalList(s, "stored texts", texts, []string{"earlier", "", "earlier"})
}

func neighboursKeepHeld(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	settlements := settlementsOf(store.Settlement{Outcome: store.Release, Delay: time.Hour}, s.fetchNext("g", 1, 2, 3)...)
	settlements[1].Held = true
	s.noError(joinErrors(s.settle("g", settlements...), nil))
	s.repair("g", store.Wake, nil)
	s.fetchAll("g", 2)
}

// Each request repeats the last lease of the one before it. Only that lease is stale, also if its event is in flight
// again.
func overlappingSettlements(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 4)
	for _, outcome := range []store.Outcome{store.Acknowledge, store.Release, store.Retry} {
		group := string(outcome)
		s.createGroup(group, rheo.GroupConfig{})
		d := s.fetchNext(group, 1, 2, 3, 4)
		settlePair := func(outcome store.Outcome, pair []*rheo.Delivery) {
			s.Helper()
			results := s.settle(group, settlementsOf(store.Settlement{Outcome: outcome}, pair...)...)
			s.checkError("the repeated lease in group "+group, results[0], rheo.ErrStaleLease)
			s.noError(results[1])
		}
		s.ack(d[:2]...)
		settlePair(outcome, d[1:3])
		again := s.fetchEvents(group, 1)
		settlePair(store.Acknowledge, d[2:])
		s.ack(again...)
		s.checkFinished(group)
	}
}
