package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// These cases cover listing, retrying and giving up pending events, which a group has reached but not finished.

func pendingCases() []testCase {
	return []testCase{
		{name: "Pending has events in flight and events that wait", run: pendingStates},
		{name: "all pending events are found page by page, in order", run: pendingPages},
		{name: "a loop over pending events reaches all of them", run: pendingLoop},
		{name: "RetryNow ends the wait of events that have failed", run: retryNowEndsWait},
		{name: "GiveUp makes dead letters of events that wait", run: giveUpMakesDeadLetters},
		{name: "any subset of the replayed events can be given up", run: giveUpOfReplayedSubsets},
		{name: "replayed events still come if GiveUp finds nothing", run: giveUpOfNoReplayedEvent},
		{name: "a repair of a key's first event frees the many behind it", run: repairFreesLongQueue},
		{name: "thousands of events can be given up and discarded at once", run: giveUpThousands},
	}
}

func (s *subject) pendingEvents(group string) []rheo.PendingEvent {
	s.Helper()
	events, err := rheo.Collect(s.stream.Group(group).Pending(s.Context()))
	s.noError(err)
	return events
}

func (s *subject) readPendingPages(group string, size int) []store.PendingEvent {
	s.Helper()
	r := store.PendingRequest{Stream: s.stream.Name(), Group: group, Limit: size}
	var all []store.PendingEvent
	for {
		page, err := s.store.Pending(s.Context(), r)
		s.noError(err)
		if len(page) > size {
			s.Fatalf("a page of at most %d has %d pending events", size, len(page))
		}
		all = append(all, page...)
		if len(page) < size { // only the last page may be smaller
			return all
		}
		r.AfterPartition = page[size-1].Partition
		r.AfterSequence = page[size-1].Sequence
	}
}

// checkPending expects each pending event of group "g" as its ID, attempts, last error and consumer.
func (s *subject) checkPending(when string, want ...string) []rheo.PendingEvent {
	s.Helper()
	events := s.pendingEvents("g")
	var got []string
	for i := range events {
		e := &events[i]
		got = append(got, fmt.Sprintf("%s %d %q %q", e.ID, e.Attempts, e.LastError, e.Consumer))
	}
	equalList(s, "pending events "+when, got, want)
	return events
}

func pendingStates(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 7)
	s.checkPending("at first")
	d := s.fetchOnce("g", store.FetchRequest{Max: 6, Consumer: "one"})
	equal(s, "deliveries", len(d), 6)
	s.ack(d[0])
	s.retry("failed", time.Hour, d[1])
	s.release(d[2])
	s.reject("no", d[3])
	s.retry("failed, too", 0, d[4])
	events := s.checkPending("after each outcome", `0-2 1 "failed" ""`, `0-3 0 "" ""`, `0-5 1 "failed, too" ""`, `0-6 0 "" "one"`)
	s.checkTime("next attempt", events[0].Until, s.clock.Now().Add(time.Hour))
	equal(s, "time of an event that waits for a consumer", events[1].Until, time.Time{})
	s.checkTime("end of the lease", events[3].Until, d[5].Lease.ExpiresAt)
	s.fetchOnce("g", store.FetchRequest{Max: 10, Consumer: "two"})
	s.checkPending("after another fetch", `0-2 1 "failed" ""`, `0-3 0 "" "two"`, `0-5 1 "failed, too" "two"`, `0-6 0 "" "one"`, `0-7 0 "" "two"`)
	s.clock.Advance(2 * time.Hour)
	for _, e := range s.pendingEvents("g") {
		equal(s, "consumer of "+e.ID+" after its time", e.Consumer, "")
		equal(s, "time of "+e.ID+" after its time", e.Until, time.Time{})
	}
	s.ack(s.fetchAll("g", 2, 3, 5, 6, 7)...)
	s.checkPending("at the end")
}

func pendingPages(s *subject) {
	s.createStream(3, "g")
	for p := range 3 {
		s.fillPartition(p, 30)
	}
	for _, d := range s.fetchEvents("g", 90) {
		if d.Sequence%3 == 0 || d.Partition == 1 && d.Sequence > 5 {
			s.ack(d)
		}
	}
	var want []string
	for p := range 3 {
		for sequence := int64(1); sequence <= 30; sequence++ {
			if sequence%3 > 0 && (p != 1 || sequence <= 5) {
				want = append(want, idAt(p, sequence))
			}
		}
	}
	for _, size := range []int{1, 7, 20, len(want), 1000} {
		var got []string
		for _, e := range s.readPendingPages("g", size) {
			got = append(got, idAt(e.Partition, e.Sequence))
		}
		equalList(s, fmt.Sprint("pending events in pages of ", size), got, want)
	}
}

func pendingLoop(s *subject) {
	s.createStream(2, "g")
	const n = 1010 // more than the client reads at once
	s.fillPartition(0, n)
	s.fillPartition(1, 1)
	deliveries := s.fetchEvents("g", n+1)
	equal(s, "deliveries", len(deliveries), n+1)
	events := s.pendingEvents("g")
	equal(s, "pending events", len(events), n+1)
	for i := range events[:n] {
		equal(s, "ID", events[i].ID, idAt(0, int64(i+1)))
	}
	equal(s, "last ID", events[n].ID, "1-1")
	for _, err := range s.stream.Group("g").Pending(s.Context()) {
		s.noError(err)
		break
	}
}

// createPending creates group "g" with one event in each state, and returns the delivery that is in flight. Event 1 is
// waiting for a retry, 2 is deferred, 3 is in flight, 4 is finished, 5 is a dead letter, and 6 is new.
func (s *subject) createPending() *rheo.Delivery {
	s.Helper()
	s.createStream(2, "g", "other")
	s.fillPartition(0, 6)
	d := s.fetchEvents("g", 5)
	s.retry("failed", time.Hour, d[0])
	s.settleAll(store.Settlement{Outcome: store.Release, Delay: time.Hour}, d[1:2])
	s.ack(d[3])
	s.reject("no", d[4])
	s.retry("of another group", time.Hour, s.fetchNext("other", 1)...)
	return d[2]
}

// everything selects sequences 1 to 100 in partitions 0 and 1.
var everything = map[int][]store.Range{0: {{From: 1, To: 100}}, 1: {{From: 1, To: 100}}}

func retryNowEndsWait(s *subject) {
	inFlight := s.createPending()
	n, err := s.stream.Group("g").RetryNow(s.Context())
	s.noError(err)
	equal(s, "events that no longer wait", n, 1)
	d := s.fetchAll("g", 1, 6)
	equal(s, "attempt", d[0].Attempt, 2)
	equal(s, "last error", d[0].LastError, "failed")
	equal(s, "events that no longer wait, if all are in flight", s.repair("g", store.RetryNow, everything), 0)
	s.ack(append(d, inFlight)...)
	s.checkDeadLetters("g", 5)
	s.clock.Advance(30 * time.Minute)
	s.fetchAll("g")
	s.fetchAll("other", 2, 3, 4, 5, 6)
	s.clock.Advance(time.Hour)
	s.ack(s.fetchAll("g", 2)...)
}

func giveUpMakesDeadLetters(s *subject) {
	inFlight := s.createPending()
	group := s.stream.Group("g")
	n, err := group.GiveUp(s.Context(), s.pendingEvents("g")...)
	s.noError(err)
	equal(s, "events given up", n, 2)
	letters := s.checkDeadLetters("g", 1, 2, 5)
	equal(s, "attempts of an event that has failed", letters[0].Attempts, 1)
	equal(s, "its reason", letters[0].Reason, "failed")
	s.checkTime("its time", letters[0].FailedAt, s.clock.Now())
	equal(s, "attempts of an event that was released", letters[1].Attempts, 0)
	equal(s, "its reason", letters[1].Reason, ledger.ReasonGivenUp)
	equal(s, "events given up the second time", s.repair("g", store.GiveUp, everything), 0)
	s.ack(inFlight)
	s.ack(s.fetchAll("g", 6)...)
	s.clock.Advance(2 * time.Hour)
	s.fetchAll("g")
	equal(s, "lag", s.groupLag("g"), 0)
	s.checkDeadLetters("other")
}

func giveUpThousands(s *subject) {
	s.createStream(1, "g")
	n := s.scaleCount(3000)
	s.fillPartition(0, n)
	s.retry("the service is gone", time.Hour, s.fetchEvents("g", n)...)
	equal(s, "events given up", s.repair("g", store.GiveUp, nil), int64(n))
	equal(s, "lag", s.groupLag("g"), 0)
	letters := s.deadLetters("g")
	equal(s, "dead letters", len(letters), n)
	discarded, err := s.stream.Group("g").Discard(s.Context(), letters...)
	s.noError(err)
	equal(s, "dead letters discarded", discarded, n)
	s.checkDeadLetters("g")
}
