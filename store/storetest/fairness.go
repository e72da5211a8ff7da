package storetest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A store may choose which of the due events a fetch returns, within the limits that these cases set: a backlog in one
// partition doesn't starve another, retries and new events both get a share, and an empty fetch means that nothing is
// due.

func fairnessCases() []testCase {
	return []testCase{
		{name: "a large backlog does not hold up other partitions", run: backlogHoldsUpNobody},
		{name: "fetches of one event reach all partitions", run: fetchesReachAllPartitions},
		{name: "retries do not hold up other partitions", run: retriesHoldUpNobody},
		{name: "suspects do not hide events of other partitions", isLarge: true, run: suspectsHideNothing},
		{name: "fetches of every size find all that is due and make all dead letters", isLarge: true, run: fetchesFindEverything},
		{name: "retries come before new events, the lowest sequence first", run: retriesComeFirst},
		{name: "many delayed events come in the order in which they became due", isLarge: true, run: delayedComeInTheirOrder},
		{name: "many delayed events leave a share for new events", isLarge: true, run: delayedLeaveAShare},
		{name: "a redrive leaves a share for new events", isLarge: true, run: repairedLeaveAShare(repairedEvents, redriveAtOnce)},
		{name: "a redrive of events without keys leaves a share for new events", isLarge: true, run: repairedLeaveAShare(0, redriveAtOnce)},
		{name: "many single redrives leave a share for new events", isLarge: true, run: repairedLeaveAShare(repairedEvents, redriveOneByOne)},
		{name: "RetryNow leaves a share for new events", isLarge: true, run: repairedLeaveAShare(repairedEvents, retryFailedNow)},
		{name: "new events do not overtake a redrive in an ordered group", isLarge: true, run: redrivenKeepTheirOrder},
		{name: "a replay comes before new events, even after a redrive", isLarge: true, run: replayKeepsItsPriority},
		{name: "small keys are served beside many backlogs, with a limit per key", isLarge: true, run: func(s *subject) {
			serveSmallKeys(s, rheo.GroupConfig{MaxPerKey: 2})
		}},
		{name: "small keys are served beside many backlogs, with ordering key", isLarge: true, run: func(s *subject) {
			serveSmallKeys(s, rheo.GroupConfig{Ordering: rheo.OrderingKey})
		}},
		{name: "a small key is served beside alternating backlogs, with a limit per key", isLarge: true, needs: []ability{limitKeeper}, run: func(s *subject) {
			consumeAlternatingBacklogs(s, rheo.GroupConfig{MaxPerKey: 2})
		}},
		{name: "a small key is served beside alternating backlogs, with ordering key", isLarge: true, needs: []ability{limitKeeper}, run: func(s *subject) {
			consumeAlternatingBacklogs(s, rheo.GroupConfig{Ordering: rheo.OrderingKey})
		}},
		{name: "a fetch returns no more events than it asks for", run: fetchIsNotLarger},
		{name: "a small fetch returns the lowest sequences", run: smallFetchReturnsLowest},
		{name: "concurrent consumers get each event of a backlog once", run: backlogComesOnce},
	}
}

// fetchFromPartition fails the test unless one of the next n fetches returns an event from the partition.
func (s *subject) fetchFromPartition(n, partition int, r store.FetchRequest) {
	s.Helper()
	for range n {
		for _, d := range s.fetchOnce("g", r) {
			if d.Partition == partition {
				return
			}
		}
	}
	s.Fatalf("no event of partition %d came with %d fetches", partition, n)
}

func backlogHoldsUpNobody(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(0, s.scaleCount(3000))
	s.fillPartition(1, 200)
	for _, size := range []int{10, 1, 3} {
		s.fetchFromPartition(4, 1, store.FetchRequest{Max: size})
		s.fetchFromPartition(4, 0, store.FetchRequest{Max: size})
	}
}

func fetchesReachAllPartitions(s *subject) {
	const n = 5
	s.createStream(n, "g")
	for p := range n {
		s.fillPartition(p, 40)
	}
	for round := range 3 {
		reached := make(map[int]bool)
		for range 2 * n {
			for _, d := range s.fetchOnce("g", store.FetchRequest{Max: 1}) {
				reached[d.Partition] = true
			}
		}
		equal(s, fmt.Sprint("partitions reached in round ", round), len(reached), n)
	}
}

// delayMany creates three kinds of group and returns their names. Each group has 100 delayed events with distinct keys,
// which have all become due, in reverse order of their sequences.
func (s *subject) delayMany() []string {
	s.Helper()
	const n = 100
	s.createStream(1, "none")
	s.createGroup("key", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.createGroup("limit", rheo.GroupConfig{MaxPerKey: 2})
	groups := []string{"none", "key", "limit"}
	events := make([]rheo.Event, n)
	for i := range events {
		events[i].Key = fmt.Sprint("key ", i)
	}
	s.appendTo(0, events...)
	for _, group := range groups {
		var releases []store.Settlement
		for _, d := range s.fetchEvents(group, n) {
			releases = append(releases, store.Settlement{Lease: d.Lease, Outcome: store.Release, Delay: time.Duration(n+1-d.Sequence) * time.Minute})
		}
		s.noError(errors.Join(s.settle(group, releases...)...))
		s.fetchAll(group)
	}
	s.clock.Advance(24 * time.Hour)
	return groups
}

func delayedComeInTheirOrder(s *subject) {
	for _, group := range s.delayMany() {
		for sequence := int64(100); sequence > 90; sequence-- {
			s.settleAll(store.Settlement{Outcome: store.Release, Delay: time.Microsecond}, s.fetchNext(group, sequence))
			s.clock.Advance(time.Second)
		}
		equal(s, "events of "+group, len(s.finishAll(group)), 100)
	}
}

func delayedLeaveAShare(s *subject) {
	groups := s.delayMany()
	s.fillPartition(0, 200)
	for _, group := range groups {
		for _, size := range []int{10, 1} {
			kinds := make(map[bool]int) // keyed by whether the event is new
			for range 40 / size {
				deliveries := s.fetchOnce(group, store.FetchRequest{Max: size})
				equal(s, "events of a fetch", len(deliveries), size)
				for _, d := range deliveries {
					kinds[d.Sequence > 100]++
					if d.Sequence > 100 {
						s.ack(d)
					} else {
						s.settleAll(store.Settlement{Outcome: store.Release, Delay: time.Hour}, []*rheo.Delivery{d})
					}
				}
			}
			if kinds[true] == 0 || kinds[false] == 0 || size > 1 && kinds[true] != kinds[false] {
				s.Errorf("group %s: fetches of %d have returned %d new events and %d delayed ones", group, size, kinds[true], kinds[false])
			}
		}
	}
}

// Twenty keys have two batches of events each, enough to fill every fetch. Five keys with one event each come last.
func serveSmallKeys(s *subject, config rheo.GroupConfig) {
	const largeKeys, smallKeys, batchSize = 20, 5, 50
	const backlog = 2 * largeKeys * batchSize
	const handlers, fetchSize = 12, 4
	s.createStream(1)
	s.createGroup("g", config)
	events := make([]rheo.Event, backlog+smallKeys)
	for i := range backlog {
		events[i].Key = fmt.Sprint("large ", i/batchSize%largeKeys)
	}
	for i := range smallKeys {
		events[backlog+i].Key = fmt.Sprint("small ", i)
	}
	s.appendTo(0, events...)

	var inFlight []*rheo.Delivery
	var small, large int
	for fetches := 0; fetches < backlog && small < smallKeys && large < backlog/3; fetches++ {
		if len(inFlight) == handlers {
			s.ack(inFlight[:fetchSize]...)
			inFlight = inFlight[fetchSize:]
		}
		fetched := s.fetchOnce("g", store.FetchRequest{Max: min(fetchSize, handlers-len(inFlight))})
		inFlight = append(inFlight, fetched...)
		for _, d := range fetched {
			if d.Sequence > backlog {
				small++
			} else {
				large++
			}
		}
	}
	equal(s, fmt.Sprintf("small keys served after %d of %d imported events", large, backlog), small, smallKeys)
}

// The backlog has more keys than the consumer has events in flight, so no key reaches its limit. One worker blocks on
// the first event and the other handles all the rest, which makes their order independent of the Go scheduler.
func consumeAlternatingBacklogs(s *subject, config rheo.GroupConfig) {
	const largeKeys, backlog = 32, 1600
	s.createStream(1)
	s.createGroup("g", config)
	events := make([]rheo.Event, backlog+1)
	for i := range backlog {
		events[i].Key = fmt.Sprint("large ", i%largeKeys)
	}
	events[backlog].Key = "small"
	s.appendTo(0, events...)

	ctx, stop := context.WithCancel(s.Context())
	defer stop()
	var calls atomic.Int64
	var isServed atomic.Bool
	handler := func(_ context.Context, d *rheo.Delivery) error {
		if d.Sequence == 1 {
			<-ctx.Done()
			return nil
		}
		s.clock.Advance(time.Millisecond) // round-robin orders keys by when they were last served
		if d.Key == "small" {
			isServed.Store(true)
		}
		if calls.Add(1) > backlog/3 || isServed.Load() {
			stop()
		}
		return nil
	}
	// With so few events in flight, even a slow store has time to spare for round-robin.
	options := &rheo.ConsumerOptions{Concurrency: 2, MaxInFlight: 4, LeaseDuration: 24 * time.Hour}
	s.noError(rheo.NewConsumer(s.stream.Group("g"), handler, options).Run(ctx))
	equal(s, fmt.Sprintf("the small key is served after %d of %d imported events", calls.Load(), backlog), isServed.Load(), true)
}

func retriesHoldUpNobody(s *subject) {
	s.createStream(2)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 1000})
	s.fillPartition(0, 5)
	s.fillPartition(1, 20)
	for range 8 {
		for range 2 {
			for _, d := range s.fetchOnce("g", store.FetchRequest{Max: 5}) {
				if d.Partition == 0 {
					s.retry("always", 0, d)
				} else {
					s.ack(d)
				}
			}
		}
	}
	info := s.groupInfo("g")
	equal(s, "lag of the other partition", info.Partitions[1].Lag, 0)
}

// A suspect is an event that may have crashed its process, and ordinary fetches skip it. Here 99 partitions contain
// only a suspect, and the first fetch must still find the due event in the hundredth.
func suspectsHideNothing(s *subject) {
	const partitions = 100
	s.createStream(partitions, "g")
	var events []rheo.Event
	for p := range partitions - 1 {
		events = append(events, eventsIn(p, idAt(p, 1))...)
	}
	s.appendDirectly(events...)
	s.makeSuspects(len(events), "g")
	s.appendTo(partitions-1, newEvent("due"))
	equalList(s, "events fetched", deliveredIDs(s.fetchOnce("g", store.FetchRequest{Max: 1})), []string{"due"})
}

// Each partition has a poison message that is about to be dead-lettered, followed by some new events. A store may leave
// part of this work to the next fetch, but all of it must be done once a fetch comes back empty.
func fetchesFindEverything(s *subject) {
	s.createStream(3)
	for p := range 3 {
		s.fillPartition(p, 1)
	}
	const largest = 7
	var groups []string
	for size := 1; size <= largest; size++ {
		groups = append(groups, fmt.Sprint("g", size))
		s.createGroup(groups[size-1], rheo.GroupConfig{})
	}
	s.makeSuspects(3, groups...)
	s.endAlone(3, groups...)
	for p := range 3 {
		s.fillPartition(p, p+1)
	}
	for i, group := range groups {
		size := i + 1
		var got []string
		for deliveries := s.fetchOnce(group, store.FetchRequest{Max: size}); len(deliveries) > 0; {
			got = append(got, deliveredIDs(deliveries)...)
			deliveries = s.fetchOnce(group, store.FetchRequest{Max: size})
		}
		equalList(s, fmt.Sprint("events of fetches of ", size), sortIDs(got), []string{"0-2", "1-2", "1-3", "2-2", "2-3", "2-4"})
		equal(s, fmt.Sprint("dead letters after fetches of ", size), len(s.deadLetters(group)), 3)
	}
}

func retriesComeFirst(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 10})
	s.fillPartition(0, 12)
	d := s.fetchNext("g", 1, 2, 3, 4, 5, 6)
	s.retry("again", 0, d[4])
	s.retry("again", 0, d[1])
	s.release(d[3])
	s.fetchNext("g", 2, 4)
	s.fetchNext("g", 5, 7) // the last retry, and then the first new event
	s.expireLeases()       // including those of events 1, 3 and 6
	s.fetchNext("g", 1, 2, 3)
	s.fetchAll("g", 4, 5, 6, 7, 8, 9, 10, 11, 12)
}

func fetchIsNotLarger(s *subject) {
	s.createStream(3)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 10})
	for p := range 3 {
		s.fillPartition(p, 30)
	}
	for _, n := range []int{1, 2, 7, 100} {
		s.fetchOnce("g", store.FetchRequest{Max: n}) // fails the test if it gets more than n
	}
	s.expireLeases()
	for _, n := range []int{1, 2, 7, 100} {
		s.fetchOnce("g", store.FetchRequest{Max: n})
	}
}

func smallFetchReturnsLowest(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 5)
	for sequence := range int64(5) {
		s.fetchNext("g", sequence+1)
	}
	s.fetchAll("g")
}

func backlogComesOnce(s *subject) {
	s.createStream(4, "g")
	n := s.scaleCount(10_000) / 4 * 4
	for p := range 4 {
		s.fillPartition(p, n/4)
	}
	var mu sync.Mutex
	var got []string
	var left atomic.Int64
	left.Store(int64(n))
	s.runTogether(4, func(i int) error {
		for left.Load() > 0 {
			deliveries, err := s.tryFetch(s.store, "g", store.FetchRequest{Max: 50 + 20*i})
			if err != nil {
				return err
			}
			if err := s.tryAck(s.store, deliveries...); err != nil {
				return err
			}
			mu.Lock()
			got = append(got, deliveredIDs(deliveries)...)
			mu.Unlock()
			left.Add(-int64(len(deliveries)))
		}
		return nil
	})
	equal(s, "events delivered", len(got), n)
	s.checkEachOnce("four consumers", got, s.allIDs())
	equal(s, "lag", s.groupLag("g"), 0)
	s.fetchAll("g")
}
