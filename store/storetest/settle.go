package storetest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// One call settles many leases. These cases check that each lease gets its own outcome and result, whatever happens to
// the others.
//
// The helpers fetchNext, fetchAll and checkDeadLetters are assertions that take the expected sequences. For example,
// fetchAll("g", 2, 4) checks that group "g" gets only events 2 and 4, and fetchAll("g") that it gets nothing.

func settleCases() []testCase {
	return []testCase{
		{name: "a batch can have every outcome", run: batchWithEveryOutcome},
		{name: "the results have the order of the settlements", run: resultsInOrder},
		{name: "a stale lease in a batch changes nothing and does not affect the others", run: staleLeaseInBatch},
		{name: "a lease that occurs twice in a batch is settled once", run: leaseTwiceInBatch},
		{name: "a batch can have events of several partitions", run: batchOverPartitions},
		{name: "each event of a batch keeps its own attempts", run: neighboursKeepAttempts},
		{name: "each event of a batch gets its own delay", run: neighboursKeepDelays},
		{name: "of batches that overlap only the repeated lease is stale", run: overlappingSettlements},
		{name: "a batch can have a thousand events", run: batchOfThousand},
		{name: "an empty batch changes nothing", run: emptySettle},
		{name: "a renewal with lost leases renews the others", run: renewalWithLostLeases},
		{name: "every reason comes back unchanged", run: reasonsAreKept},
		{name: "a handler's error can have any text, of which 1000 bytes are kept", run: errorTextsAreKept},
		{name: "concurrent batches do not affect each other", run: concurrentBatches},
	}
}

func settlementsAs(outcome store.Outcome, deliveries ...*rheo.Delivery) []store.Settlement {
	return settlementsOf(store.Settlement{Outcome: outcome, Reason: "because of " + string(outcome)}, deliveries...)
}

func batchWithEveryOutcome(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 8)
	d := s.fetchNext("g", 1, 2, 3, 4, 5, 6, 7, 8)
	delayed := store.Settlement{Lease: d[4].Lease, Outcome: store.Retry, Delay: time.Minute, Reason: "delayed"}
	batch := append(settlementsAs(store.Acknowledge, d[0], d[5]), settlementsAs(store.Retry, d[1])...)
	batch = append(append(batch, settlementsAs(store.Reject, d[2], d[7])...), settlementsAs(store.Release, d[3])...)
	s.noError(joinErrors(s.settle("g", append(batch, delayed)...), nil))
	for i, letter := range s.checkDeadLetters("g", 3, 8) {
		equal(s, "reason", letter.Reason, "because of reject")
		equal(s, "sequence", letter.Sequence, []int64{3, 8}[i])
	}
	again := s.fetchAll("g", 2, 4)
	equal(s, "error before the retry", again[0].LastError, "because of retry")
	equal(s, "attempt after the retry", again[0].Attempt, 2)
	equal(s, "attempt after the release", again[1].Attempt, 1)
	s.ack(append(again, d[6])...)
	s.clock.Advance(2 * time.Minute)
	equal(s, "error before the delayed retry", s.fetchAll("g", 5)[0].LastError, "delayed")
}

// The settlements have random outcomes and a random order, and a third of their leases are stale.
func resultsInOrder(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 3})
	n := s.scaleCount(300)
	s.fillPartition(0, n)
	rng := s.newRandom()
	lost := make(map[int64]bool)
	var batch []store.Settlement
	for _, d := range s.fetchEvents("g", n) {
		if rng.IntN(3) == 0 {
			lost[d.Sequence] = true
			s.ack(d)
		}
		outcome := allOutcomes()[rng.IntN(4)]
		batch = append(batch, store.Settlement{Lease: d.Lease, Outcome: outcome, Reason: fmt.Sprint("reason ", d.Sequence)})
	}
	rng.Shuffle(len(batch), func(i, j int) { batch[i], batch[j] = batch[j], batch[i] })
	open := make(map[int64]store.Outcome)
	dead := make(map[int64]bool)
	for i, err := range s.settle("g", batch...) {
		sequence := batch[i].Lease.Sequence
		outcome := batch[i].Outcome
		if lost[sequence] {
			s.checkError(fmt.Sprint("settlement ", i), err, rheo.ErrStaleLease)
			continue
		}
		s.noError(err)
		switch outcome {
		case store.Reject:
			dead[sequence] = true
		case store.Retry, store.Release:
			open[sequence] = outcome
		}
	}
	s.checkSettled(open, dead)
}

// checkSettled checks the group's dead letters, and the events that are redelivered after a retry or a release.
func (s *subject) checkSettled(open map[int64]store.Outcome, dead map[int64]bool) {
	s.Helper()
	letters := s.deadLetters("g")
	equal(s, "dead letters", len(letters), len(dead))
	for _, letter := range letters {
		equal(s, fmt.Sprint("dead letter of ", letter.Sequence), dead[letter.Sequence], true)
		equal(s, "its reason", letter.Reason, fmt.Sprint("reason ", letter.Sequence))
	}
	again := s.fetchEvents("g", 2*len(open)+1)
	equal(s, "events delivered again", len(again), len(open))
	for _, d := range again {
		attempt := 1
		reason := ""
		if open[d.Sequence] == store.Retry {
			attempt = 2
			reason = fmt.Sprint("reason ", d.Sequence)
		}
		equal(s, fmt.Sprint("attempt of ", d.Sequence), d.Attempt, attempt)
		equal(s, fmt.Sprint("last error of ", d.Sequence), d.LastError, reason)
	}
}

func staleLeaseInBatch(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 5)
	old := s.fetchNext("g", 1, 2, 3, 4, 5)
	s.ack(old[1])
	s.expireLeases()
	current := s.fetchAll("g", 1, 3, 4, 5)
	forged := current[3].Lease
	forged.Receipt = "wrong"
	results := s.settle("g",
		store.Settlement{Lease: old[2].Lease, Outcome: store.Reject},
		store.Settlement{Lease: current[0].Lease, Outcome: store.Acknowledge},
		store.Settlement{Lease: old[1].Lease, Outcome: store.Retry},
		store.Settlement{Lease: forged, Outcome: store.Acknowledge},
		store.Settlement{Lease: current[2].Lease, Outcome: store.Acknowledge},
	)
	s.checkError("a lease after a redelivery", results[0], rheo.ErrStaleLease)
	s.noError(results[1])
	s.checkError("a settled lease", results[2], rheo.ErrStaleLease)
	s.checkError("a lease with a wrong receipt", results[3], store.ErrReceiptMismatch)
	s.noError(results[4])
	s.checkDeadLetters("g")
	s.fetchAll("g")
	equal(s, "in flight", s.groupInfo("g").InFlight, 2)
	equal(s, "frontier", s.frontierOf("g"), 2)
	s.ack(current[1], current[3])
	equal(s, "lag", s.groupLag("g"), 0)
}

func leaseTwiceInBatch(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	d := s.fetchNext("g", 1, 2, 3)
	results := s.settle("g",
		store.Settlement{Lease: d[0].Lease, Outcome: store.Acknowledge},
		store.Settlement{Lease: d[1].Lease, Outcome: store.Acknowledge},
		store.Settlement{Lease: d[0].Lease, Outcome: store.Acknowledge},
		store.Settlement{Lease: d[2].Lease, Outcome: store.Acknowledge},
		store.Settlement{Lease: d[1].Lease, Outcome: store.Reject},
	)
	for _, i := range []int{0, 1, 3} {
		s.noError(results[i])
	}
	s.checkError("the same again", results[2], rheo.ErrStaleLease)
	s.checkError("another outcome later", results[4], rheo.ErrStaleLease)
	s.checkDeadLetters("g")
	equal(s, "lag", s.groupLag("g"), 0)
	s.fetchAll("g")
}

func batchOverPartitions(s *subject) {
	s.createStream(4)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 2})
	for p := range 4 {
		s.fillPartition(p, 5)
	}
	deliveries := s.fetchEvents("g", 20)
	equal(s, "deliveries", len(deliveries), 20)
	rand.Shuffle(len(deliveries), func(i, j int) { deliveries[i], deliveries[j] = deliveries[j], deliveries[i] })
	var batch []store.Settlement
	for _, d := range deliveries {
		outcome := store.Acknowledge
		if d.Sequence == 3 {
			outcome = store.Reject
		}
		if d.Sequence == 5 {
			outcome = store.Release
		}
		batch = append(batch, settlementsAs(outcome, d)...)
	}
	s.noError(joinErrors(s.settle("g", batch...), nil))
	for _, p := range s.groupInfo("g").Partitions {
		equal(s, "frontier", p.Frontier, 4)
		equal(s, "lag", p.Lag, 1)
	}
	equal(s, "dead letters", len(s.deadLetters("g")), 4)
	equalList(s, "events left", sortIDs(s.finishAll("g")), []string{"0-5", "1-5", "2-5", "3-5"})
}

func batchOfThousand(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1000)
	deliveries := s.fetchEvents("g", 1000)
	equal(s, "deliveries", len(deliveries), 1000)
	s.noError(joinErrors(s.renew("g", leaseDuration, deliveries...), nil))
	acks := settlementsAs(store.Acknowledge, deliveries...)
	s.noError(joinErrors(s.settle("g", acks...), nil))
	equal(s, "lag", s.groupLag("g"), 0)
	for _, err := range s.settle("g", acks...) {
		s.checkError("the same again", err, rheo.ErrStaleLease)
	}
}

func emptySettle(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	s.settle("g")
	s.renew("g", leaseDuration)
	equal(s, "lag", s.groupLag("g"), 1)
}

func renewalWithLostLeases(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 4)
	d := s.fetchNext("g", 1, 2, 3, 4)
	s.ack(d[1])
	forged := *d[3]
	forged.Lease.Receipt = "wrong"
	results := s.renew("g", time.Hour, d[0], d[1], &forged, d[2])
	s.noError(results[0])
	s.checkError("a settled lease", results[1], rheo.ErrStaleLease)
	s.checkError("a lease with a wrong receipt", results[2], store.ErrReceiptMismatch)
	s.noError(results[3])
	s.expireLeases()
	s.fetchAll("g", 4)
	s.ack(d[0], d[2])
}

func reasonsAreKept(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 100})
	reasons := append([]string{"", longText(store.MaxReasonBytes), "a\nb\tc"}, difficultTexts...)
	s.fillPartition(0, len(reasons))
	for i, d := range s.fetchEvents("g", len(reasons)) {
		s.retry(reasons[i], 0, d)
	}
	for i, d := range s.fetchEvents("g", len(reasons)) {
		equal(s, "last error", d.LastError, reasons[i])
		s.reject(reasons[i], d)
	}
	for i, letter := range s.deadLetters("g") {
		equal(s, "reason of a dead letter", letter.Reason, reasons[i])
	}
}

// The errors go through a Receiver, which sanitizes their text so that every store can save it.
func errorTextsAreKept(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 100})
	texts := append([]string{"", strings.Repeat("x", store.MaxReasonBytes), longText(2 * store.MaxReasonBytes), "a\x00b", "bad \xff UTF-8"}, difficultTexts...)
	check := func(got, given string) {
		s.Helper()
		if utf8.ValidString(given) && len(given) <= store.MaxReasonBytes && !strings.Contains(given, "\x00") {
			equal(s, "reason", got, given)
			return
		}
		if got == "" || len(got) > store.MaxReasonBytes || !utf8.ValidString(got) || strings.Contains(got, "\x00") || got[0] != given[0] {
			s.Fatalf("the error text %.40q came back as %.40q, with %d bytes", given, got, len(got))
		}
	}
	s.fillPartition(0, len(texts))
	receiver := rheo.NewReceiver(s.stream.Group("g"), nil)
	s.Cleanup(func() { _ = receiver.Close() })
	for settled := 0; settled < 2*len(texts); {
		deliveries, err := receiver.Receive(s.Context(), len(texts))
		s.noError(err)
		for _, d := range deliveries {
			outcome := rheo.RetryAfter(0, errors.New(texts[d.Sequence-1]))
			if d.Attempt == 2 {
				check(d.LastError, texts[d.Sequence-1])
				outcome = rheo.Reject(errors.New(texts[d.Sequence-1]))
			}
			s.noError(receiver.Settle(s.Context(), outcome, d))
			settled++
		}
	}
	for i, letter := range s.deadLetters("g") {
		check(letter.Reason, texts[i])
	}
}

// Four callers settle interleaved events concurrently, in batches of three. For example, the first caller settles
// deliveries 0, 4 and 8 while the second settles 1, 5 and 9.
func concurrentBatches(s *subject) {
	s.createStream(2, "g")
	n := s.scaleCount(200)
	s.fillPartition(0, n)
	s.fillPartition(1, n)
	deliveries := s.fetchEvents("g", 2*n)
	equal(s, "deliveries", len(deliveries), 2*n)
	const callers = 4
	s.runTogether(callers, func(i int) error {
		for start := i; start < len(deliveries); start += 3 * callers {
			var batch []store.Settlement
			for j := start; j < min(start+3*callers, len(deliveries)); j += callers {
				batch = append(batch, settlementsAs([]store.Outcome{store.Acknowledge, store.Reject}[j%2], deliveries[j])...)
			}
			results, err := s.store.Settle(s.Context(), store.SettleRequest{Stream: s.stream.Name(), Group: "g", Settlements: batch})
			if err := joinErrors(results, err); err != nil {
				return err
			}
		}
		return nil
	})
	equal(s, "lag", s.groupLag("g"), 0)
	equal(s, "dead letters", len(s.deadLetters("g")), n)
	s.fetchAll("g")
}
