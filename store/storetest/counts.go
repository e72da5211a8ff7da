package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A group reports every unfinished event in exactly one of five counts: not reached, ready, in flight, waiting for a
// time, or waiting for its key.

// fiveCounts holds those five counts, plus the number of events that another consumer could claim.
type fiveCounts struct{ notReached, ready, inFlight, forTime, forKey, claimable int64 }

func (s *subject) checkFiveCounts(when string, want fiveCounts) {
	s.Helper()
	g := s.groupInfo("g")
	equal(s, "the sum of the five counts "+when, g.NotReached+g.Ready+g.InFlight+g.WaitingForTime+g.WaitingForKey, g.Unfinished)
	if g.Estimated && !s.config.UnlimitedWaiting {
		return // a store that estimates need not know why events are waiting
	}
	got := fiveCounts{g.NotReached, g.Ready, g.InFlight, g.WaitingForTime, g.WaitingForKey, g.Claimable}
	equal(s, "the counts "+when, fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want))
}

// withoutFiveCounts clears the fields that a store may estimate.
func withoutFiveCounts(p rheo.PartitionInfo) rheo.PartitionInfo {
	p.NotReached = 0
	p.Ready = 0
	p.WaitingForTime = 0
	p.WaitingForKey = 0
	p.Estimated = false
	p.EstimatedByKey = false
	return p
}

func fiveCountsFollowEvents(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 7)
	d := s.fetchEvents("g", 7)
	s.fillPartition(0, 10)
	s.retry("boom", time.Hour, d[0])
	s.settleAll(store.Settlement{Outcome: store.Release, Delay: time.Hour}, d[1:3])
	s.release(d[3:6]...)
	s.checkFiveCounts("at first", fiveCounts{notReached: 10, ready: 3, inFlight: 1, forTime: 3, claimable: 13})
	s.clock.Advance(2 * time.Hour)
	s.checkFiveCounts("after the delays and the lease", fiveCounts{notReached: 10, ready: 7, claimable: 17})
	s.noError(s.stream.Group("g").Pause(s.Context(), "repair", time.Time{}))
	s.checkFiveCounts("in a pause", fiveCounts{notReached: 10, ready: 7})
}

func fiveCountsOfManyRetries(s *subject) {
	const events = 300 // enough that a store switches to its structure for many waiting events
	s.createStream(1, "g")
	s.fillPartition(0, events)
	s.settleAll(store.Settlement{Outcome: store.Retry, Reason: "boom", Delay: time.Hour}, s.fetchEvents("g", events))
	s.fillPartition(0, 1)
	s.ack(s.fetchEvents("g", 1)...)
	s.checkFiveCounts("before the retries", fiveCounts{forTime: events})
	s.clock.Advance(2 * time.Hour)
	s.checkFiveCounts("when the retries are overdue", fiveCounts{ready: events, claimable: events})
}

func fiveCountsInOrder(ordering rheo.Ordering, claimable int64) func(*subject) {
	return func(s *subject) {
		s.createStream(1)
		s.createGroup("g", rheo.GroupConfig{Ordering: ordering})
		_, err := s.stream.Append(s.Context(), rheo.Event{Key: "a"}, rheo.Event{Key: "a"}, rheo.Event{Key: "a"})
		s.noError(err)
		d := s.fetchEvents("g", 3)
		s.retry("boom", time.Hour, d[0])
		s.release(d[1:]...)
		s.fillPartition(0, 4)
		s.checkFiveCounts("behind a retry", fiveCounts{notReached: 4, forTime: 1, forKey: 2, claimable: claimable})
	}
}
