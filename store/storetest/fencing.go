package storetest

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A process can stall for longer than its lease and then continue as if nothing had happened. These cases check that
// the store refuses such a lease once the event has been redelivered, and that the refusal changes nothing.

func fencingCases() []testCase {
	return []testCase{
		{name: "a lease is refused after the event was delivered again", run: leaseAfterRedelivery},
		{name: "a lease is refused after it was settled", run: leaseAfterSettle},
		{name: "a lease is refused after it was released", run: leaseAfterRelease},
		{name: "a lease with a wrong receipt is refused", run: wrongReceipt},
		{name: "a lease that no fetch has returned is refused", run: unknownLease},
		{name: "a lease is valid only for its own event and group", run: leaseOfAnotherGroup},
		{name: "all earlier leases are refused", run: allEarlierLeases},
		{name: "lost leases in a batch do not affect the others", isLarge: true, run: batchWithLostLeases},
		{name: "a lost lease does not keep the others from being renewed", run: renewalBesideLostLease},
		{name: "replayed events in a batch do not affect the others", isLarge: true, run: batchWithReplayedEvents},
		{name: "of concurrent settles of one lease one succeeds", run: oneSettleSucceeds},
		{name: "either a late acknowledgement or a fetch gets the event", run: lateAckOrFetch},
		{name: "either a late renewal or a fetch gets the event", run: lateRenewalOrFetch},
	}
}

type leaseUse struct {
	name string
	try  func(*subject, *rheo.Delivery) error
}

func allLeaseUses() []leaseUse {
	var all []leaseUse
	for _, outcome := range allOutcomes() {
		all = append(all, leaseUse{string(outcome), func(s *subject, d *rheo.Delivery) error {
			s.Helper()
			return s.trySettle(s.store, store.Settlement{Outcome: outcome, Reason: "refused", Delay: time.Hour}, d)
		}})
	}
	return append(all, leaseUse{"renew", func(s *subject, d *rheo.Delivery) error {
		s.Helper()
		results, err := s.store.Renew(s.Context(), store.RenewRequest{
			Stream: d.Stream, Group: d.Group, Leases: []store.Lease{d.Lease}, LeaseDuration: 24 * time.Hour,
		})
		return joinErrors(results, err)
	}})
}

// checkRefused fails the test unless every use of the lease returns the given kind of error and changes nothing.
func (s *subject) checkRefused(what string, d *rheo.Delivery, kind error) {
	s.Helper()
	s.checkRefusedAs(what, d, func(error) error { return kind })
}

// checkRefusedAs is like checkRefused, but lets kind choose the expected error after seeing the actual one.
func (s *subject) checkRefusedAs(what string, d *rheo.Delivery, kind func(err error) error) {
	s.Helper()
	before := fmt.Sprintf("%+v", s.groupInfo(d.Group))
	for _, use := range allLeaseUses() {
		err := use.try(s, d)
		s.checkError(use.name+" of "+what, err, kind(err))
		equal(s, "the group after "+use.name+" of "+what, fmt.Sprintf("%+v", s.groupInfo(d.Group)), before)
	}
}

func leaseAfterRedelivery(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 2})
	s.fillPartition(0, 1)
	old := s.fetchNext("g", 1)[0]
	s.expireLeases()
	current := s.fetchNext("g", 1)[0]
	s.checkRefused("the old lease", old, rheo.ErrStaleLease)
	s.fetchAll("g")
	s.checkDeadLetters("g")
	s.clock.Advance(leaseDuration - time.Second) // the current lease must still be in force
	s.fetchAll("g")
	s.ack(current)
	s.checkRefused("the old lease, after the event was finished", old, rheo.ErrStaleLease)
	s.clock.Advance(48 * time.Hour)
	s.fetchAll("g")
	s.checkDeadLetters("g")
	equal(s, "lag", s.groupLag("g"), 0)
}

func leaseAfterSettle(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 100})
	s.fillPartition(0, 8)
	deliveries := s.fetchNext("g", 1, 2, 3, 4, 5, 6, 7, 8)
	for i, outcome := range allOutcomes() {
		for j, d := range deliveries[2*i : 2*i+2] {
			delay := time.Duration(j) * time.Hour
			s.noError(s.settle("g", store.Settlement{Lease: d.Lease, Outcome: outcome, Delay: delay, Reason: "once"})[0])
			s.checkRefused("a lease settled with "+string(outcome), d, rheo.ErrStaleLease)
		}
	}
	s.checkDeadLetters("g", 5, 6)
	for i, d := range s.fetchAll("g", 3, 7) {
		equal(s, "attempt", d.Attempt, []int{2, 1}[i])
		s.ack(d)
	}
	for _, d := range deliveries {
		s.checkRefused("a lease settled long ago", d, rheo.ErrStaleLease)
	}
	s.clock.Advance(2 * time.Hour)
	s.fetchAll("g", 4, 8)
}

func leaseAfterRelease(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	old := s.fetchNext("g", 1)[0]
	s.release(old)
	current := s.fetchNext("g", 1)[0]
	equal(s, "attempt", current.Attempt, 1) // the same attempt as the old lease
	s.checkRefused("a released lease", old, rheo.ErrStaleLease)
	s.ack(current)
	equal(s, "lag", s.groupLag("g"), 0)
}

func wrongReceipt(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	deliveries := s.fetchNext("g", 1, 2)
	for _, receipt := range []string{"", "wrong", deliveries[0].Lease.Receipt + "0", deliveries[1].Lease.Receipt} {
		if receipt == deliveries[0].Lease.Receipt { // the leases of one fetch may share a receipt
			continue
		}
		forged := *deliveries[0]
		forged.Lease.Receipt = receipt
		s.checkRefused(fmt.Sprintf("a lease with the receipt %q", receipt), &forged, store.ErrReceiptMismatch)
	}
	s.fetchAll("g")
	s.ack(deliveries...)
	equal(s, "lag", s.groupLag("g"), 0)
}

func unknownLease(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	d := s.fetchNext("g", 1)[0]
	id := d.Lease.ID
	other := "0"
	if id[0] == '0' {
		other = "1"
	}
	forged := *d
	for _, forged.Lease.ID = range []string{"", "invented", other + id[1:], "'; --", "🚀"} {
		s.checkRefused(fmt.Sprintf("a lease with the ID %q", forged.Lease.ID), &forged, rheo.ErrStaleLease)
	}
	for _, forged.Lease.ID = range []string{id + "0", id[:len(id)-1], id + " "} {
		s.checkRefusedAs(fmt.Sprintf("a lease with the ID %q", forged.Lease.ID), &forged, func(err error) error {
			if errors.Is(err, store.ErrReceiptMismatch) { // the altered ID may belong to a real lease
				return store.ErrReceiptMismatch
			}
			return rheo.ErrStaleLease
		})
	}
	forged.Lease = inventedLease()
	s.checkRefused("an invented lease", &forged, rheo.ErrStaleLease)
	s.ack(d)
	s.fetchAll("g", 2)
}

func leaseOfAnotherGroup(s *subject) {
	s.createStream(1, "g", "other")
	s.fillPartition(0, 2)
	first := s.fetchNext("g", 1)[0]
	second := s.fetchNext("g", 2)[0]
	ofOther := s.fetchNext("other", 1)[0]
	forged := *first
	forged.Group = "other"
	s.checkRefused("a lease of another group", &forged, rheo.ErrStaleLease)
	elsewhere, err := s.client.EnsureStream(s.Context(), "elsewhere", nil)
	s.noError(err)
	_, err = elsewhere.EnsureGroup(s.Context(), "g", nil)
	s.noError(err)
	forged = *first
	forged.Stream = "elsewhere"
	for _, use := range allLeaseUses() {
		s.checkError(use.name+" of a lease of another stream", use.try(s, &forged), rheo.ErrStaleLease)
	}
	s.ack(second)
	s.ack(ofOther)
	equal(s, "lag", s.groupLag("g"), 2)
	s.ack(first)
	equal(s, "lag", s.groupLag("g"), 0)
}

func allEarlierLeases(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 10})
	s.fillPartition(0, 1)
	var old []*rheo.Delivery
	for i := range 6 {
		d := s.fetchNext("g", 1)[0]
		for j, earlier := range old {
			s.checkRefused(fmt.Sprint("lease ", j+1), earlier, rheo.ErrStaleLease)
		}
		old = append(old, d)
		if i%2 == 0 {
			s.expireLeases()
		} else {
			s.retry("again", 0, d)
		}
	}
	equal(s, "attempt", s.fetchNext("g", 1)[0].Attempt, 4) // an expired lease doesn't use up an attempt
}

func oneSettleSucceeds(s *subject) {
	s.createStream(1, "g")
	n := s.scaleCount(20)
	s.fillPartition(0, n)
	for _, d := range s.fetchEvents("g", n) {
		var successes atomic.Int32
		s.runTogether(6, func(i int) error {
			outcome := []store.Outcome{store.Acknowledge, store.Reject}[i%2]
			err := s.trySettle(s.store, store.Settlement{Outcome: outcome, Reason: "at the same time"}, d)
			if err == nil {
				successes.Add(1)
			} else if !errors.Is(err, rheo.ErrStaleLease) {
				return err
			}
			return nil
		})
		equal(s, "successful settles", successes.Load(), 1)
	}
	equal(s, "lag", s.groupLag("g"), 0)
	s.fetchAll("g")
}

func lateAckOrFetch(s *subject) {
	s.checkLateOrFetch(func(d *rheo.Delivery) error { return s.tryAck(s.store, d) })
}

func lateRenewalOrFetch(s *subject) {
	s.checkLateOrFetch(func(d *rheo.Delivery) error { return joinErrors(s.tryRenew("g", leaseDuration, d)) })
}

// checkLateOrFetch races the use of an expired lease against another consumer's fetch. Exactly one of them must win.
func (s *subject) checkLateOrFetch(useLease func(*rheo.Delivery) error) {
	s.Helper()
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 1000})
	s.fillPartition(0, 1)
	for round := range s.scaleCount(60) {
		first := s.fetchEvents("g", 1)
		equal(s, "deliveries", len(first), 1)
		s.expireLeases()
		var second []*rheo.Delivery
		var refused error
		s.runTogether(2, func(i int) error {
			var err error
			if i == round%2 {
				second, err = s.tryFetch(s.store, "g", store.FetchRequest{})
				return err
			}
			refused = useLease(first[0])
			return nil
		})
		if refused != nil {
			s.checkError("the first consumer", refused, rheo.ErrStaleLease)
		}
		if (len(second) == 1) != (refused != nil) {
			s.Fatalf("the second consumer got %d events, and the first got the error %v", len(second), refused)
		}
		if refused == nil {
			_ = s.tryAck(s.store, first[0]) // fails if useLease acknowledged instead of renewing
		}
		s.ack(second...)
		s.fillPartition(0, 1)
	}
	equal(s, "lag before the last event", s.groupLag("g"), 1)
}
