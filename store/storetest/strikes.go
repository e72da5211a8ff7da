package storetest

import (
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// A poison message crashes every process that handles it, but the store only sees a lease expire. Each expiry therefore
// counts as a strike against the event. Two strikes make it a suspect, which a process must fetch and handle alone. An
// expiry while it is alone counts as four strikes, and at ten strikes the event is dead-lettered. These cases check
// those rules, and that innocent events in the same batch are unharmed.

func strikeCases() []testCase {
	return []testCase{
		{name: "an event becomes a dead letter after its process has ended four times", run: fourEndingsMakeDeadLetter},
		{name: "thousands of leases that expire twice make no dead letters", isLarge: true, run: thousandsExpireTwice},
		{name: "a fetch reports suspects and hides them for 30 seconds", run: suspectsAreHidden},
		{name: "a fetch of suspects returns one suspect or nothing", run: suspectsComeAlone},
		{name: "a suspect that is no longer alone gets one strike", run: renewalEndsAlone},
		{name: "a retry clears strikes", run: retryClearsStrikes},
		{name: "a release keeps strikes", run: releaseKeepsStrikes},
		{name: "a replay clears strikes", run: replayClearsStrikes},
		{name: "suspects hold up their ordered partition and come in order", run: suspectsInOrder},
		{name: "a suspect comes as soon as the retry before it is finished", run: suspectsFollowRetries},
		{name: "a suspect does not change the order of other events", run: suspectTakesNoPlace},
		{name: "a warning says that leases were lost", run: warnOfLostLeases},
		{name: "a warning says that a fetch has made a dead letter", run: warnOfDeadLetter},
	}
}

// makeSuspects turns each group's next n events into suspects, by letting their leases expire twice.
func (s *subject) makeSuspects(n int, groups ...string) {
	s.Helper()
	for range 2 {
		for _, group := range groups {
			equal(s, "deliveries", len(s.fetchEvents(group, n)), n)
		}
		s.expireLeases()
	}
}

// endAlone simulates n suspects per group each crashing their process twice more, which takes them to ten strikes. The
// next fetch dead-letters them.
func (s *subject) endAlone(n int, groups ...string) {
	s.Helper()
	for range 2 {
		for _, group := range groups {
			for range n {
				equal(s, "deliveries", len(s.fetchOnce(group, store.FetchRequest{Alone: true})), 1)
			}
		}
		s.expireLeases()
	}
}

// fetchSuspects fetches suspects one at a time, and fails the test unless they have the given sequences.
func (s *subject) fetchSuspects(group string, sequences ...int64) []*rheo.Delivery {
	s.Helper()
	var all []*rheo.Delivery
	for _, sequence := range sequences {
		d := s.fetchOnce(group, store.FetchRequest{Alone: true, Max: 10})
		equalList(s, "suspects of one fetch", sequencesOf(d), []int64{sequence})
		equal(s, "the lease is for a suspect", d[0].Lease.Alone, true)
		all = append(all, d...)
	}
	return all
}

func (s *subject) fetchNoSuspect(group string) {
	s.Helper()
	equal(s, "suspects", len(s.fetchOnce(group, store.FetchRequest{Alone: true, Max: 10})), 0)
}

// Event 2 crashes its process every time, while events 1 and 3 are innocent.
func fourEndingsMakeDeadLetter(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 2})
	s.fillPartition(0, 3)
	s.retry("before", 0, s.fetchNext("g", 1, 2, 3)...)
	s.makeSuspects(3, "g")
	s.fetchAll("g")
	s.ack(s.fetchSuspects("g", 1)...)
	for range 2 {
		s.checkDeadLetters("g")
		equal(s, "attempt", s.fetchSuspects("g", 2)[0].Attempt, 2)
		s.expireLeases()
	}
	_, report := s.fetchReport("g", store.FetchRequest{Max: 10})
	equalList(s, "dead letters that the fetch reports", report.Dead, []store.DeadRange{
		{Partition: 0, Range: store.Range{From: 2, To: 2}, Attempts: 1, Reason: ledger.ReasonProcessEnded},
	})
	letter := s.checkDeadLetters("g", 2)[0]
	equal(s, "attempts", letter.Attempts, 1)
	equal(s, "reason", letter.Reason, ledger.ReasonProcessEnded)
	s.checkTime("time", letter.FailedAt, s.clock.Now())
	_, report = s.fetchReport("g", store.FetchRequest{Max: 10})
	equal(s, "dead letters that the next fetch reports", len(report.Dead), 0)
	s.ack(s.fetchSuspects("g", 3)...)
	s.fetchNoSuspect("g")
	s.checkDeadLetters("g", 2)
	equal(s, "lag", s.groupLag("g"), 0)
}

// Two processes in a row die while holding thousands of innocent events. The case handles only the first hundred
// suspects, because each takes two round trips.
func thousandsExpireTwice(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 1})
	n := s.scaleCount(3000)
	s.fillPartition(0, n)
	s.makeSuspects(n, "g")
	s.fetchAll("g")
	handled := min(n, 100)
	for sequence := int64(1); sequence <= int64(handled); sequence++ {
		s.ack(s.fetchSuspects("g", sequence)...)
	}
	s.checkDeadLetters("g")
	equal(s, "events left", s.groupInfo("g").Unfinished, int64(n-handled))
	equal(s, "events that wait", s.groupInfo("g").Retrying, int64(n-handled))
}

func suspectsAreHidden(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	s.makeSuspects(3, "g")
	check := func(when string, suspectDue bool, sequences ...int64) {
		s.Helper()
		d, report := s.fetchReport("g", store.FetchRequest{Max: 10})
		equalList(s, "events "+when, sequencesOf(d), sequences)
		equal(s, "suspects are due "+when, report.SuspectDue, suspectDue)
		s.ack(d...)
	}
	s.fillPartition(0, 2)
	check("at first", true, 4, 5)
	s.fillPartition(0, 1)
	check("for the next process", false, 6)
	s.clock.Advance(29 * time.Second)
	check("after 29 seconds", false)
	s.clock.Advance(2 * time.Second)
	check("after 31 seconds", true)
	s.ack(s.fetchSuspects("g", 1, 2, 3)...)
	s.clock.Advance(time.Minute)
	check("after all are finished", false)
	equal(s, "lag", s.groupLag("g"), 0)
}

// Besides suspects 1 and 2, the group has events that are waiting, in flight and new.
func suspectsComeAlone(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	s.makeSuspects(2, "g")
	s.fillPartition(0, 4)
	d := s.fetchNext("g", 3, 4, 5)
	s.retry("again", 0, d[0])
	s.release(d[1])
	s.ack(s.fetchSuspects("g", 1, 2)...)
	s.fetchNoSuspect("g")
	s.expireLeases()
	s.fetchNoSuspect("g") // a single expiry doesn't make a suspect
	s.ack(s.fetchAll("g", 3, 4, 5, 6)...)
	equal(s, "lag", s.groupLag("g"), 0)
}

// Both events are fetched alone, but event 1's process starts handling other events before it dies, so that crash
// counts as only one strike.
func renewalEndsAlone(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	s.makeSuspects(2, "g")
	d := s.fetchSuspects("g", 1, 2)
	d[0].Lease.Alone = false
	s.noError(joinErrors(s.renew("g", leaseDuration, d...), nil))
	s.expireLeases()
	s.fetchSuspects("g", 1, 2)
	s.expireLeases()
	s.ack(s.fetchSuspects("g", 1)...)
	s.fetchNoSuspect("g")
	s.checkDeadLetters("g", 2)
}

func retryClearsStrikes(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	s.makeSuspects(1, "g")
	s.retry("failed", 0, s.fetchSuspects("g", 1)...)
	s.fetchNoSuspect("g")
	equal(s, "attempt", s.fetchAll("g", 1)[0].Attempt, 2)
	s.expireLeases()
	s.ack(s.fetchAll("g", 1)...)
}

func releaseKeepsStrikes(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	s.fetchNext("g", 1)
	s.expireLeases()
	s.release(s.fetchNext("g", 1)...)
	s.fetchNext("g", 1)
	s.expireLeases()
	s.fetchAll("g")
	for range 3 {
		s.release(s.fetchSuspects("g", 1)...)
		s.fetchAll("g")
	}
	s.ack(s.fetchSuspects("g", 1)...)
	equal(s, "lag", s.groupLag("g"), 0)
}

func replayClearsStrikes(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	s.makeSuspects(2, "g")
	s.endAlone(1, "g") // only event 1
	s.fetchAll("g")
	equal(s, "events delivered again", s.redrive("g", s.checkDeadLetters("g", 1)...), 1)
	equal(s, "events replayed", s.replay("g", rheo.Filter{IDs: []string{"0-2"}}), 1)
	s.fetchNoSuspect("g")
	s.fetchAll("g", 1, 2)
	s.expireLeases()
	s.ack(s.fetchAll("g", 1, 2)...)
}

// The first two events of partition 0 are suspects.
func suspectsInOrder(s *subject) {
	s.createStream(2)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingPartition})
	s.fillPartition(0, 3)
	for range 2 {
		equal(s, "deliveries", len(s.fetchOnce("g", store.FetchRequest{Max: 2})), 2)
		s.expireLeases()
	}
	s.fillPartition(1, 2)
	equalList(s, "events of the other partition", s.finishAll("g"), []string{"1-1", "1-2"})
	first := s.fetchSuspects("g", 1)
	s.fetchNoSuspect("g") // event 1 is still in flight
	s.fetchAll("g")
	s.ack(first...)
	s.fetchAll("g")
	s.ack(s.fetchSuspects("g", 2)...)
	s.ack(s.fetchAll("g", 3)...)
	equal(s, "lag", s.groupLag("g"), 0)
}
