package storetest

import (
	"fmt"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases cover OrderingPartition: each partition has only one batch in flight at a time, and a waiting event
// blocks all later ones.

func orderingCases() []testCase {
	return []testCase{
		{name: "an ordered partition has one batch in flight", run: oneBatchInFlight},
		{name: "partitions do not wait for each other", run: partitionsAreIndependent},
		{name: "a retry comes before later events", run: retryComesFirst},
		{name: "an event with a delay holds up its partition", run: delayHoldsPartition},
		{name: "a release keeps the order", run: releaseKeepsOrder},
		{name: "a reject lets the partition continue", run: rejectLetsContinue},
		{name: "an expired lease keeps the order", run: expiryKeepsOrder},
		{name: "one renewed lease of a batch holds up the partition", run: renewedLeaseHoldsPartition},
		{name: "without ordering later events do not wait", run: laterEventsOvertake},
		{name: "concurrent consumers finish each partition in order", run: finishedInOrder},
	}
}

// createOrdered creates a single-partition stream with n events, and a group "g" with OrderingPartition.
func (s *subject) createOrdered(n, maxAttempts int) {
	s.Helper()
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingPartition, MaxAttempts: maxAttempts})
	s.fillPartition(0, n)
}

// fetchBatch makes one fetch for n events, and fails the test unless it gets exactly the given sequences.
func (s *subject) fetchBatch(n int, sequences ...int64) []*rheo.Delivery {
	s.Helper()
	deliveries := s.fetchOnce("g", store.FetchRequest{Max: n})
	equalList(s, "sequences of the batch", sequencesOf(deliveries), sequences)
	return deliveries
}

func oneBatchInFlight(s *subject) {
	s.createOrdered(6, 5)
	d := s.fetchBatch(3, 1, 2, 3)
	s.fetchBatch(3)
	s.ack(d[0])
	s.fetchBatch(3)
	s.ack(d[2])
	s.fetchBatch(3)
	s.ack(d[1])
	s.ack(s.fetchBatch(10, 4, 5, 6)...)
	s.fetchBatch(10)
	equal(s, "lag", s.groupLag("g"), 0)
}

func partitionsAreIndependent(s *subject) {
	s.createStream(3)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingPartition})
	for p := range 3 {
		s.fillPartition(p, 4)
	}
	fetchFrom := func(p int) []*rheo.Delivery {
		return s.fetchOnce("g", store.FetchRequest{Max: 2, Partitions: []int{p}})
	}
	first := fetchFrom(0)
	equal(s, "batch of partition 0", len(first), 2)
	for _, p := range []int{1, 2} {
		equal(s, "second batch of partition 0", len(fetchFrom(0)), 0)
		equalList(s, "batch", sequencesOf(fetchFrom(p)), []int64{1, 2})
	}
	s.fetchAll("g")
	s.retry("held", time.Hour, first...)
	s.fetchAll("g")
	s.expireLeases()
	equalList(s, "events of the others", sortIDs(s.finishAll("g")), []string{"1-1", "1-2", "1-3", "1-4", "2-1", "2-2", "2-3", "2-4"})
	s.clock.Advance(time.Hour)
	equalList(s, "events of partition 0", s.finishAll("g"), []string{"0-1", "0-2", "0-3", "0-4"})
}

func retryComesFirst(s *subject) {
	s.createOrdered(6, 5)
	d := s.fetchBatch(3, 1, 2, 3)
	s.ack(d[0])
	s.retry("again", 0, d[1])
	s.fetchBatch(3) // 3 is still in flight
	s.ack(d[2])
	again := s.fetchBatch(3, 2, 4, 5)
	equal(s, "attempt", again[0].Attempt, 2)
	equal(s, "last error", again[0].LastError, "again")
	s.retry("all", 0, again...)
	s.ack(s.fetchBatch(10, 2, 4, 5, 6)...)
}

func delayHoldsPartition(s *subject) {
	s.createOrdered(5, 5)
	d := s.fetchBatch(3, 1, 2, 3)
	s.ack(d[0], d[2])
	s.retry("later", time.Minute, d[1])
	s.clock.Advance(time.Minute - time.Second)
	s.fetchBatch(3)
	s.fillPartition(0, 1)
	s.fetchBatch(3)
	s.clock.Advance(2 * time.Second)
	s.ack(s.fetchBatch(3, 2, 4, 5)...)

	// An event with a delay holds up later events, but not earlier ones.
	s.fillPartition(0, 3) // 7, 8, 9
	d = s.fetchBatch(3, 6, 7, 8)
	s.retry("now", 0, d[0])
	s.retry("later", time.Minute, d[1])
	s.retry("now", 0, d[2])
	s.ack(s.fetchBatch(10, 6)...)
	s.fetchBatch(10)
	s.clock.Advance(2 * time.Minute)
	s.ack(s.fetchBatch(10, 7, 8, 9)...)
}

func releaseKeepsOrder(s *subject) {
	s.createOrdered(6, 5)
	d := s.fetchBatch(4, 1, 2, 3, 4)
	s.ack(d[0])
	s.release(d[3], d[1], d[2])
	again := s.fetchBatch(2, 2, 3)
	equal(s, "attempt", again[0].Attempt, 1)
	s.retry("again", 0, again[0])
	s.release(again[1])
	s.ack(s.fetchBatch(10, 2, 3, 4, 5, 6)...)
}

func rejectLetsContinue(s *subject) {
	s.createOrdered(4, 2)
	s.reject("no", s.fetchBatch(1, 1)...)
	s.retry("first", 0, s.fetchBatch(1, 2)...)
	s.reject("last", s.fetchBatch(1, 2)...)
	s.ack(s.fetchBatch(10, 3, 4)...)
	s.checkDeadLetters("g", 1, 2)
	equal(s, "lag", s.groupLag("g"), 0)
}

func expiryKeepsOrder(s *subject) {
	s.createOrdered(6, 5)
	d := s.fetchBatch(3, 1, 2, 3)
	s.clock.Advance(leaseDuration - time.Second)
	s.fetchBatch(3)
	s.ack(d[1])
	s.clock.Advance(2 * time.Second)
	again := s.fetchBatch(2, 1, 3)
	for _, a := range again {
		equal(s, "attempt", a.Attempt, 1)
	}
	s.checkError("the old lease", s.tryAck(s.store, d[0]), rheo.ErrStaleLease)
	s.retry("later", time.Minute, again[0])
	s.ack(again[1])
	s.fetchBatch(3)
	s.clock.Advance(2 * time.Minute)
	s.ack(s.fetchBatch(10, 1, 4, 5, 6)...)
}

func renewedLeaseHoldsPartition(s *subject) {
	s.createOrdered(4, 5)
	d := s.fetchBatch(3, 1, 2, 3)
	s.clock.Advance(leaseDuration - time.Second)
	s.renew("g", leaseDuration, d[2])
	s.clock.Advance(2 * time.Second)
	s.fetchBatch(10) // 1 and 2 have expired, 3 is in flight
	s.ack(d[2])
	s.ack(s.fetchBatch(10, 1, 2, 4)...)
}

func laterEventsOvertake(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 6)
	s.fetchNext("g", 1)
	d := s.fetchNext("g", 2)
	s.retry("later", time.Hour, d...)
	s.ack(s.fetchNext("g", 3)...)
	s.ack(s.fetchAll("g", 4, 5, 6)...)
	equal(s, "frontier", s.frontierOf("g"), 0)
}

func finishedInOrder(s *subject) {
	s.createStream(3)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingPartition, MaxAttempts: 1000})
	n := s.scaleCount(60)
	for p := range 3 {
		s.fillPartition(p, n)
	}
	w := &orderedWork{subject: s, last: make(map[int]int64), left: 3 * n}
	s.runTogether(4, func(i int) error {
		rng := seededRandom(uint64(i))
		for w.isLeft() {
			deliveries, err := s.tryFetch(s.store, "g", store.FetchRequest{Max: 1 + rng.IntN(5)})
			if err != nil {
				return err
			}
			failed := min(rng.IntN(6), len(deliveries)) // index of the first event to retry
			if err := w.finishEvents(deliveries[:failed]); err != nil {
				return err
			}
			if err := s.trySettle(s.store, store.Settlement{Outcome: store.Retry, Reason: "again"}, deliveries[failed:]...); err != nil {
				return err
			}
		}
		return nil
	})
	equal(s, "lag", s.groupLag("g"), 0)
}

// orderedWork acknowledges events for concurrent consumers, and detects any that arrive out of order.
type orderedWork struct {
	*subject
	mu   sync.Mutex
	last map[int]int64 // last finished sequence per partition
	left int
}

func (w *orderedWork) isLeft() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.left > 0
}

func (w *orderedWork) finishEvents(deliveries []*rheo.Delivery) error {
	for _, d := range deliveries {
		w.mu.Lock()
		last := w.last[d.Partition]
		w.last[d.Partition] = d.Sequence
		w.left--
		w.mu.Unlock()
		if d.Sequence != last+1 {
			return fmt.Errorf("partition %d: event %d came after %d", d.Partition, d.Sequence, last)
		}
		if err := w.tryAck(w.store, d); err != nil {
			return err
		}
	}
	return nil
}
