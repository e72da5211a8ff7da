package storetest

import (
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// The items of one request can differ in their partition, their outcome and whether their lease is valid. Each item
// must have its own effect and its own result, wherever it stands in the request.

// Only an acknowledgement or a rejection finishes the earlier event. The request starts with an event of another
// partition, so that an item's index in the request differs from its index in its partition.
func followerDependsOnOutcome(s *subject) {
	s.createStream(2)
	s.fillPartition(0, 1)
	s.fillPartition(1, 2)
	for i, first := range []store.Settlement{
		{Outcome: store.Acknowledge},
		{Outcome: store.Reject},
		{Outcome: store.Retry},
		{Outcome: store.Retry, Delay: time.Hour},
		{Outcome: store.Release},
		{Outcome: store.Release, Delay: time.Hour},
		{Outcome: store.Release, Delay: time.Hour, Continues: true, Reason: "step 1"},
	} {
		group := fmt.Sprint("g", i)
		s.createGroup(group, rheo.GroupConfig{Ordering: rheo.OrderingPartition})
		other := s.fetchPartition(group, 0, 1)[0]
		d := s.fetchPartition(group, 1, 2)
		first.Lease = d[0].Lease
		results := s.settle(group, store.Settlement{Lease: other.Lease, Outcome: store.Acknowledge}, first, following(d[0], d[1], store.Acknowledge))
		s.noError(errors.Join(results[:2]...))
		if first.Outcome == store.Acknowledge || first.Outcome == store.Reject {
			s.noError(results[2])
			continue
		}
		s.checkEarly(fmt.Sprintf("an acknowledgement after %+v", first), results[2])
		s.release(d[1])
		s.clock.Advance(2 * first.Delay)
		equalList(s, "events that come again", s.finishAll(group), []string{"1-1", "1-2"})
	}
}

// The acknowledgement of an event that was given up is refused, so that event is still open for the one after it.
func followerWaitsForGivenUp(s *subject) {
	s.createStream(2)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingPartition})
	s.fillPartition(0, 1)
	s.fillPartition(1, 2)
	other := s.fetchPartition("g", 0, 1)[0]
	d := s.fetchPartition("g", 1, 2)
	s.giveUpInFlight(d[0])
	results := s.settle("g",
		store.Settlement{Lease: other.Lease, Outcome: store.Acknowledge},
		store.Settlement{Lease: d[0].Lease, Outcome: store.Acknowledge},
		following(d[0], d[1], store.Acknowledge))
	s.noError(results[0])
	s.checkGivenUp("an acknowledgement", results[1])
	s.checkEarly("the acknowledgement of the next event", results[2])
}

// One repair selects, in separate ranges, a retry, an expired lease and a valid lease.
func giveUpEachState(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 5)
	d := s.fetchNext("g", 1, 2, 3, 4, 5)
	s.retry("down", time.Hour, d[0])
	s.ack(d[1], d[3])
	s.noError(s.renew("g", time.Hour, d[4])[0])
	s.expireLeases()
	ranges := map[int][]store.Range{0: {{From: 1, To: 1}, {From: 3, To: 3}, {From: 5, To: 5}}}
	equal(s, "events given up", s.repair("g", store.GiveUpInFlight, ranges), 3)
	s.checkDeadLetters("g", 1, 3)
	s.release(d[4])
	s.checkDeadLetters("g", 1, 3, 5)
}

func renewalBesideLostLease(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 3)
	for lost := range 3 {
		group := fmt.Sprint("g", lost)
		s.createGroup(group, rheo.GroupConfig{})
		d := s.fetchNext(group, 1, 2, 3)
		s.ack(d[lost])
		for i, err := range s.renew(group, time.Hour, d...) {
			equal(s, fmt.Sprintf("event %d is renewed beside the finished event %d", i+1, lost+1), err == nil, i != lost)
		}
		s.expireLeases()
		s.fetchAll(group)
	}
}
