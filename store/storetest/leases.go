package storetest

import (
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases follow a lease as it expires, is renewed or is settled. They check when the event is redelivered, and
// which outcomes count as an attempt.

func leaseCases() []testCase {
	return []testCase{
		{name: "a delivery has the whole event and a lease", run: deliveryHasEvent},
		{name: "lease IDs are unique", run: leaseIDsAreUnique},
		{name: "an event is delivered again after its lease has expired", run: expiredLeaseComesBack},
		{name: "each fetch has its own lease duration", run: durationOfEachFetch},
		{name: "a lease can be renewed again and again", run: renewalExtends},
		{name: "a renewal counts from now, even if the lease then ends earlier", run: renewalCountsFromNow},
		{name: "an expired lease can be settled until the event is delivered again", run: expiredLeaseIsSettled},
		{name: "a fetch ends only those of many expired leases that it takes over", run: manyExpiredLeasesStay},
		{name: "an expired lease can be renewed until the event is delivered again", run: expiredLeaseIsRenewed},
		{name: "a retry without a delay comes at once, with the reason", run: retryComesAtOnce},
		{name: "a retry comes after its delay", run: retryComesAfterDelay},
		{name: "a release does not count the attempt", run: releaseCountsNoAttempt},
		{name: "a release comes after its delay", run: releaseComesAfterDelay},
		{name: "a release keeps the reason of the attempt before", run: releaseKeepsReason},
		{name: "a rejected event never comes again", run: rejectIsFinal},
		{name: "a rejection of the last attempt makes a dead letter", run: rejectOfLastAttempt},
		{name: "a retry beyond the limit of the group is counted", run: retryBeyondLimit},
		{name: "a release of the last attempt makes no dead letter", run: releaseOfLastAttempt},
		{name: "an expired lease costs no attempt", run: expiryCostsNoAttempt},
		{name: "only retries count as attempts", run: onlyRetriesCount},
		{name: "a group can allow one attempt", run: oneAttempt},
		{name: "events whose consumers die do not hold up other events", run: expiriesHoldUpNobody},
	}
}

func deliveryHasEvent(s *subject) {
	s.createStream(1, "g")
	e := newEvent("e1")
	e.Key = "key"
	e.Type = "type"
	e.Metadata = map[string]string{"k": "v"}
	e.Timestamp = time.Date(2020, 2, 29, 1, 2, 3, 4000, time.UTC)
	s.appendEvents(e)
	d := s.fetchNext("g", 1)[0]
	equal(s, "ID", d.ID, "e1")
	equal(s, "stream", d.Stream, s.stream.Name())
	equal(s, "group", d.Group, "g")
	equal(s, "key", d.Key, "key")
	equal(s, "type", d.Type, "type")
	equal(s, "metadata", d.Metadata["k"], "v")
	equal(s, "timestamp", d.Timestamp, e.Timestamp)
	equal(s, "attempt", d.Attempt, 1)
	equal(s, "last error", d.LastError, "")
	s.checkJSON(d.Payload, `{"id":"e1"}`)
	equal(s, "partition of the lease", d.Lease.Partition, d.Partition)
	equal(s, "sequence of the lease", d.Lease.Sequence, d.Sequence)
	s.checkTime("end of the lease", d.Lease.ExpiresAt, s.clock.Now().Add(leaseDuration))
	equal(s, "time zone of the end", d.Lease.ExpiresAt.Location(), time.UTC)
	if d.Lease.ID == "" || d.Lease.Receipt == "" {
		s.Fatalf("the lease has the ID %q and the receipt %q", d.Lease.ID, d.Lease.Receipt)
	}
}

func leaseIDsAreUnique(s *subject) {
	s.createStream(1, "g", "other")
	s.fillPartition(0, 20)
	var ids []string
	for round := range 3 {
		for _, g := range []string{"g", "other"} {
			deliveries := s.fetchEvents(g, 20)
			for _, d := range deliveries {
				ids = append(ids, d.Lease.ID)
			}
			if round > 0 {
				s.release(deliveries...)
			}
		}
		s.expireLeases()
	}
	equal(s, "leases", len(ids), 120)
	s.checkEachOnce("lease IDs", ids, nil)
}

func expiredLeaseComesBack(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	first := s.fetchNext("g", 1, 2)
	s.clock.Advance(leaseDuration - time.Second)
	s.fetchAll("g", 3)
	s.clock.Advance(2 * time.Second)
	second := s.fetchAll("g", 1, 2)
	for i, d := range second {
		equal(s, "attempt", d.Attempt, 1)
		equal(s, "ID", d.ID, first[i].ID)
		equal(s, "last error", d.LastError, "")
		s.checkTime("end of the lease", d.Lease.ExpiresAt, s.clock.Now().Add(leaseDuration))
	}
	s.clock.Advance(leaseDuration - time.Second)
	s.fetchAll("g", 3)
}

func durationOfEachFetch(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	const longest = 24 * time.Hour
	for i, duration := range []time.Duration{10 * time.Millisecond, time.Minute, longest} {
		d := s.fetchOnce("g", store.FetchRequest{LeaseDuration: duration})
		equalList(s, "sequence", sequencesOf(d), []int64{int64(i + 1)})
		s.checkTime("end of the lease", d[0].Lease.ExpiresAt, s.clock.Now().Add(duration))
	}
	s.clock.Advance(time.Second)
	s.ack(s.fetchAll("g", 1)...)
	s.clock.Advance(time.Minute)
	s.ack(s.fetchAll("g", 2)...)
	s.clock.Advance(longest - 2*time.Minute)
	s.fetchAll("g")
	s.clock.Advance(2 * time.Minute)
	s.fetchAll("g", 3)
}

func renewalExtends(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	deliveries := s.fetchNext("g", 1, 2)
	for range 5 {
		s.clock.Advance(leaseDuration - time.Second)
		s.noError(joinErrors(s.renew("g", leaseDuration, deliveries...), nil))
		s.fetchAll("g")
	}
	s.renew("g", leaseDuration, deliveries[0])
	s.clock.Advance(leaseDuration - time.Second)
	s.renew("g", leaseDuration, deliveries[0])
	s.clock.Advance(2 * time.Second)
	s.fetchAll("g", 2)
	s.ack(deliveries[0])
}

func renewalCountsFromNow(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	d := s.fetchEventsFor("g", 1, time.Hour)
	s.noError(s.renew("g", time.Minute, d...)[0])
	s.clock.Advance(time.Minute - time.Second)
	s.fetchAll("g")
	s.clock.Advance(2 * time.Second)
	s.fetchAll("g", 1)
}

func allOutcomes() []store.Outcome {
	return []store.Outcome{store.Acknowledge, store.Retry, store.Reject, store.Release}
}

func expiredLeaseIsSettled(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 4)
	deliveries := s.fetchNext("g", 1, 2, 3, 4)
	s.clock.Advance(24 * time.Hour)
	for i, outcome := range allOutcomes() {
		s.noError(s.settle("g", store.Settlement{Lease: deliveries[i].Lease, Outcome: outcome, Reason: "late"})[0])
	}
	s.checkDeadLetters("g", 3)
	again := s.fetchAll("g", 2, 4)
	equal(s, "attempt after the retry", again[0].Attempt, 2)
	equal(s, "attempt after the release", again[1].Attempt, 1)
}

func manyExpiredLeasesStay(s *subject) {
	const events = 150
	s.createStream(1, "g")
	s.fillPartition(0, events)
	old := s.fetchEvents("g", events)
	s.expireLeases()
	taken := sequencesOf(s.fetchEvents("g", 10))
	equal(s, "events taken over", len(taken), 10)
	for i, err := range s.renew("g", leaseDuration, old...) {
		equal(s, "the renewal of "+old[i].ID+" is refused", err != nil, slices.Contains(taken, old[i].Sequence))
	}
	s.fetchAll("g")
	s.expireLeases()
	equal(s, "events that are no suspects", len(s.fetchEvents("g", 30))+len(s.fetchEvents("g", events)), events-len(taken))
}

func expiredLeaseIsRenewed(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	d := s.fetchNext("g", 1)
	s.expireLeases()
	s.noError(s.renew("g", leaseDuration, d...)[0])
	s.fetchAll("g")
	s.clock.Advance(leaseDuration - time.Second)
	s.fetchAll("g")
	s.ack(d...)
	s.expireLeases()
	s.fetchAll("g")
}

func retryComesAtOnce(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	for attempt, reason := range []string{"first reason", "", "third: 'quoted' 🚀\nnew line"} {
		d := s.fetchNext("g", 1)[0]
		equal(s, "attempt", d.Attempt, attempt+1)
		s.retry(reason, 0, d)
		again := s.fetchNext("g", 1)[0]
		equal(s, "attempt", again.Attempt, attempt+2)
		equal(s, "last error", again.LastError, reason)
		if again.Lease.ID == d.Lease.ID {
			s.Fatalf("two deliveries have the lease ID %q", d.Lease.ID)
		}
		s.release(again)
	}
}

func retryComesAfterDelay(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	deliveries := s.fetchNext("g", 1, 2, 3)
	s.retry("a minute", time.Minute, deliveries[0])
	s.retry("the longest", store.MaxDelay, deliveries[1])
	s.retry("none", 0, deliveries[2])
	s.ack(s.fetchAll("g", 3)...)
	s.clock.Advance(time.Minute - time.Second)
	s.fetchAll("g")
	s.clock.Advance(2 * time.Second)
	d := s.fetchAll("g", 1)[0]
	equal(s, "attempt", d.Attempt, 2)
	equal(s, "last error", d.LastError, "a minute")
	s.ack(d)
	s.clock.Advance(store.MaxDelay - 2*time.Minute)
	s.fetchAll("g")
	s.clock.Advance(2 * time.Minute)
	s.fetchAll("g", 2)
}

func releaseComesAfterDelay(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 1})
	s.fillPartition(0, 2)
	d := s.fetchNext("g", 1, 2)
	s.settleAll(store.Settlement{Outcome: store.Release, Delay: time.Minute}, d[:1])
	s.settleAll(store.Settlement{Outcome: store.Release, Delay: store.MaxDelay}, d[1:])
	s.clock.Advance(time.Minute - time.Second)
	s.fetchAll("g")
	s.clock.Advance(2 * time.Second)
	again := s.fetchAll("g", 1)
	equal(s, "attempt", again[0].Attempt, 1)
	s.ack(again...)
	s.clock.Advance(store.MaxDelay)
	equal(s, "attempt", s.fetchAll("g", 2)[0].Attempt, 1)
	s.checkDeadLetters("g")
}

func releaseCountsNoAttempt(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 2})
	s.fillPartition(0, 1)
	for range 5 {
		d := s.fetchNext("g", 1)[0]
		equal(s, "attempt", d.Attempt, 1)
		s.release(d)
	}
	s.retry("no", 0, s.fetchNext("g", 1)...)
	for range 3 {
		d := s.fetchNext("g", 1)[0]
		equal(s, "attempt", d.Attempt, 2)
		s.release(d)
	}
	s.checkDeadLetters("g")
}

func releaseKeepsReason(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	s.retry("the reason", 0, s.fetchNext("g", 1)...)
	s.release(s.fetchNext("g", 1)...)
	equal(s, "last error", s.fetchNext("g", 1)[0].LastError, "the reason")
}

func rejectIsFinal(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	s.reject("the reason", s.fetchNext("g", 1)...)
	letter := s.checkDeadLetters("g", 1)[0]
	equal(s, "attempts", letter.Attempts, 1)
	equal(s, "reason", letter.Reason, "the reason")
	s.ack(s.fetchAll("g", 2)...)
	s.clock.Advance(24 * time.Hour)
	s.fetchAll("g")
	equal(s, "lag", s.groupLag("g"), 0)
}

func rejectOfLastAttempt(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 3})
	s.fillPartition(0, 1)
	for attempt := 1; attempt <= 3; attempt++ {
		s.checkDeadLetters("g")
		failure := store.Settlement{Outcome: rejectIfLast(store.Retry, attempt, 3), Reason: fmt.Sprint("reason ", attempt)}
		s.settleAll(failure, s.fetchNext("g", 1))
	}
	letter := s.checkDeadLetters("g", 1)[0]
	equal(s, "attempts", letter.Attempts, 3)
	equal(s, "reason", letter.Reason, "reason 3")
	s.clock.Advance(24 * time.Hour)
	s.fetchAll("g")
	equal(s, "lag", s.groupLag("g"), 0)
}

// A type's policy may allow more attempts than the group. Neither a settlement nor a fetch may then end them, not even
// after a crash.
func retryBeyondLimit(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 1)
	for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey, rheo.OrderingPartition} {
		group := string(ordering)
		s.createGroup(group, rheo.GroupConfig{Ordering: ordering, MaxAttempts: 1})
		s.retry("failed", 0, s.fetchNext(group, 1)...)
		if len(s.deadLetters(group)) > 0 {
			s.Skipf("the store enforces MaxAttempts, so a policy cannot exceed it; don't set Capabilities.IgnoresMaxAttempts")
		}
		for attempt := 2; attempt <= 12; attempt++ {
			s.fetchNext(group, 1)
			s.expireLeases()
			d := s.fetchNext(group, 1)[0]
			equal(s, "attempt", d.Attempt, attempt)
			s.retry("failed", time.Second, d)
			s.clock.Advance(2 * time.Second)
		}
		s.reject("the last", s.fetchNext(group, 1)...)
		equal(s, "attempts", s.checkDeadLetters(group, 1)[0].Attempts, 13)
	}
}

func releaseOfLastAttempt(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 1})
	s.fillPartition(0, 1)
	s.release(s.fetchNext("g", 1)...)
	s.checkDeadLetters("g")
	s.ack(s.fetchNext("g", 1)...)
	s.checkDeadLetters("g")
}

func expiryCostsNoAttempt(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 1)
	for _, maxAttempts := range []int{1, 2} {
		group := fmt.Sprint("g", maxAttempts)
		s.createGroup(group, rheo.GroupConfig{MaxAttempts: maxAttempts})
		for attempt := 1; attempt <= maxAttempts; attempt++ {
			s.fetchNext(group, 1)
			s.expireLeases()
			d := s.fetchNext(group, 1)[0]
			equal(s, "attempt", d.Attempt, attempt)
			s.checkDeadLetters(group)
			s.settleAll(store.Settlement{Outcome: rejectIfLast(store.Retry, attempt, maxAttempts), Reason: "failed"}, []*rheo.Delivery{d})
		}
		letter := s.checkDeadLetters(group, 1)[0]
		equal(s, "attempts", letter.Attempts, maxAttempts)
		equal(s, "reason", letter.Reason, "failed")
	}
}

func onlyRetriesCount(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 2})
	s.fillPartition(0, 1)
	s.fetchNext("g", 1)
	s.expireLeases()
	s.retry("first", time.Second, s.fetchNext("g", 1)...)
	s.clock.Advance(2 * time.Second)
	s.release(s.fetchNext("g", 1)...)
	d := s.fetchNext("g", 1)[0]
	equal(s, "attempt", d.Attempt, 2)
	s.renew("g", time.Hour, d)
	s.clock.Advance(2 * time.Hour)
	d = s.fetchNext("g", 1)[0]
	equal(s, "attempt", d.Attempt, 2)
	s.reject("second", d)
	letter := s.checkDeadLetters("g", 1)[0]
	equal(s, "attempts", letter.Attempts, 2)
	equal(s, "reason", letter.Reason, "second")
}

func oneAttempt(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 1})
	s.fillPartition(0, 2)
	s.reject("no second chance", s.fetchNext("g", 1)...)
	s.checkDeadLetters("g", 1)
	equal(s, "attempts", s.checkDeadLetters("g", 1)[0].Attempts, 1)
	s.ack(s.fetchAll("g", 2)...)
}

// The first ten events crash their consumer on every delivery, while harmless events keep arriving behind them.
func expiriesHoldUpNobody(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 2})
	s.fillPartition(0, 10)
	acked := 0
	for range 4 {
		s.fillPartition(0, 5)
		for _, d := range s.fetchEvents("g", 100) {
			if d.Sequence > 10 {
				s.ack(d)
				acked++
			}
		}
		s.expireLeases()
	}
	equal(s, "good events acked", acked, 20)
	s.checkDeadLetters("g")
	equal(s, "unfinished", s.groupInfo("g").Unfinished, 10)
}
