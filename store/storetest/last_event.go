package storetest

import (
	"errors"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// An event can be pending even though its consumer has settled it, for example after a failover. The key's later events
// must then not be finished, but redelivered after it; see [store.Settlement].After.
func lastEventCases() []testCase {
	return []testCase{
		{name: "a settlement does not count while the event before it is open", run: settlementWaitsForEarlier},
		{name: "one request can settle events that follow each other", run: settlementsFollowEachOther},
		{name: "an event that follows a lost lease is not finished", run: settlementFollowsLostLease},
		{name: "an event is not finished if the same request leaves the one before it open", run: followerDependsOnOutcome},
		{name: "a settlement does not wait for another group or partition", run: settlementIgnoresOthers},
		{name: "each acknowledgement of a batch waits for its own key", run: func(s *subject) { settlementsOfTwoKeys(s, store.Acknowledge) }},
		{name: "each rejection of a batch waits for its own key", run: func(s *subject) { settlementsOfTwoKeys(s, store.Reject) }},
		{name: "each retry of a batch waits for its own key", run: func(s *subject) { settlementsOfTwoKeys(s, store.Retry) }},
	}
}

// following returns a settlement of d that takes effect only if the event before is finished.
func following(before, d *rheo.Delivery, outcome store.Outcome) store.Settlement {
	return store.Settlement{Lease: d.Lease, Outcome: outcome, After: before.Sequence}
}

func (s *subject) checkEarly(what string, err error) {
	s.Helper()
	s.checkError(what, err, rheo.ErrStaleLease)
	equal(s, what+" says that an earlier event is open", errors.Is(err, store.ErrEarlierOpen), true)
}

func settlementWaitsForEarlier(s *subject) {
	s.createKeyed("aabab")
	d := s.fetchUpTo(10, 1, 2, 3, 4, 5)
	for _, outcome := range []store.Outcome{store.Acknowledge, store.Reject, store.Retry, store.Acknowledge} {
		s.checkEarly(string(outcome), s.settle("g", following(d[0], d[1], outcome))[0])
	}
	results := s.settle("g",
		following(d[0], d[1], store.Acknowledge), store.Settlement{Lease: d[2].Lease, Outcome: store.Acknowledge},
		following(d[1], d[3], store.Acknowledge), following(d[2], d[4], store.Acknowledge))
	s.checkEarly("the second event of the key", results[0])
	s.checkEarly("the third event of the key", results[2])
	s.noError(errors.Join(results[1], results[3]))
	s.checkDeadLetters("g")

	s.noError(s.settle("g", following(d[1], d[3], store.Release))[0])
	s.ack(d[0])
	s.noError(s.settle("g", following(d[0], d[1], store.Acknowledge))[0])
	s.fetchAll("g", 4)
}

func settlementsFollowEachOther(s *subject) {
	s.createOrdered(6, 5)
	d := s.fetchBatch(6, 1, 2, 3, 4, 5, 6)
	s.ack(d[0])
	first := []store.Settlement{following(d[0], d[1], store.Acknowledge), following(d[1], d[2], store.Acknowledge)}
	s.noError(errors.Join(s.settle("g", first...)...))

	// This request repeats the first two settlements, and lists the rest in reverse order.
	results := s.settle("g", append(first,
		following(d[4], d[5], store.Acknowledge), following(d[3], d[4], store.Acknowledge), following(d[2], d[3], store.Reject))...)
	for _, err := range results[:2] {
		s.checkError("a repeated settlement", err, rheo.ErrStaleLease)
		equal(s, "a repeated settlement says that an earlier event is open", errors.Is(err, store.ErrEarlierOpen), false)
	}
	s.noError(errors.Join(results[2:]...))
	s.checkDeadLetters("g", 4)
	equal(s, "lag", s.groupLag("g"), 0)
}

// A process stalls for longer than its leases, and another process takes over only its first event.
func settlementFollowsLostLease(s *subject) {
	s.createOrdered(3, 5)
	old := s.fetchBatch(3, 1, 2, 3)
	s.expireLeases()
	taken := s.fetchBatch(1, 1)
	results := s.settle("g", store.Settlement{Lease: old[0].Lease, Outcome: store.Acknowledge},
		following(old[0], old[1], store.Acknowledge), following(old[1], old[2], store.Acknowledge))
	for _, err := range results {
		s.checkError("a settlement of the old process", err, rheo.ErrStaleLease)
	}
	s.ack(taken...)
	s.fetchAll("g", 2, 3)
}

// receiveAll returns a receiver for group "g", and the n events from its first Receive.
func (s *subject) receiveAll(n int) (*rheo.Receiver, []*rheo.Delivery) {
	s.Helper()
	receiver := rheo.NewReceiver(s.stream.Group("g"), &rheo.ReceiverOptions{LeaseDuration: leaseDuration})
	s.Cleanup(func() { _ = receiver.Close() })
	deliveries, err := receiver.Receive(s.Context(), n)
	s.noError(err)
	equal(s, "events received", len(deliveries), n)
	return receiver, deliveries
}

// The restored database has the leases of all three events, but has lost the acknowledgement of the first.
func lastEventAfterRestore(s *subject, ordering rheo.Ordering) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: ordering})
	s.appendKeys("aaa")
	receiver, d := s.receiveAll(3)
	restore := s.backUp()
	s.noError(receiver.Settle(s.Context(), nil, d[0]))
	restore()

	for i, outcome := range []error{nil, rheo.Reject(errors.New("no"))} {
		if receiver.Settle(s.Context(), outcome, d[1+i]) == nil {
			s.Fatalf("event %d was finished before event 1", 2+i)
		}
	}
	s.noError(receiver.Close())
	s.expireLeases()
	s.fetchAll("g", 1, 2, 3)
	s.checkDeadLetters("g")
}

// The restored database has lost the first event's acknowledgement, so the second event's progress must not be saved.
func progressAfterRestore(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.appendKeys("aa")
	receiver, d := s.receiveAll(2)
	restore := s.backUp()
	s.noError(receiver.Settle(s.Context(), nil, d[0]))
	restore()

	if receiver.Settle(s.Context(), rheo.Continue("page 7"), d[1]) == nil {
		s.Errorf("a step of event 2 has counted before event 1")
	}
	s.noError(receiver.Close())
	s.expireLeases()
	equal(s, "the first event", s.handleNext(nil).Sequence, 1)
	equal(s, "progress of the second event", s.handleNext(nil).Progress, "")
}
