package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases check the counts that a group reports, and its frontier, which is the committed offset: if events 1, 2
// and 4 are finished, the frontier is 2.

func frontierCases() []testCase {
	return []testCase{
		{name: "an unfinished event holds the frontier", run: unfinishedHoldsFrontier},
		{name: "events can be finished in any order", run: finishedInAnyOrder},
		{name: "a dead letter does not hold the frontier", run: deadLetterMovesFrontier},
		{name: "an event that waits for a retry holds the frontier", run: waitingHoldsFrontier},
		{name: "a group describes each partition and the sums", run: groupDescribesPartitions},
		{name: "a group counts events in flight, retries and dead letters", run: groupCountsEvents},
		{name: "a group that counts events behind and put off counts them right", run: groupCountsWaits},
		{name: "each unfinished event is in one of five counts", run: fiveCountsFollowEvents},
		{name: "the five counts hold if many events wait for a retry", run: fiveCountsOfManyRetries},
		{name: "the five counts tell events that wait behind their key", run: fiveCountsInOrder(rheo.OrderingKey, 4)},
		{name: "the five counts tell events that wait in an ordered partition", run: fiveCountsInOrder(rheo.OrderingPartition, 0)},
		{name: "unfinished events include those that were never delivered", run: unfinishedIncludesNew},
		{name: "a group names the timestamp of its oldest unfinished event", run: oldestUnfinished},
		{name: "a group loses nothing if thousands of separate events are unfinished", run: manySeparateEvents},
	}
}

func unfinishedHoldsFrontier(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 5)
	d := s.fetchNext("g", 1, 2, 3, 4, 5)
	for _, c := range []struct {
		ack      int
		frontier int64
	}{{1, 1}, {3, 1}, {5, 1}, {2, 3}, {4, 5}} {
		s.ack(d[c.ack-1])
		equal(s, fmt.Sprint("frontier after event ", c.ack), s.frontierOf("g"), c.frontier)
		equal(s, "lag", s.groupLag("g"), 5-c.frontier)
	}
}

func finishedInAnyOrder(s *subject) {
	s.createStream(1, "g")
	n := s.scaleCount(100)
	s.fillPartition(0, n)
	deliveries := s.fetchEvents("g", n)
	rng := s.newRandom()
	rng.Shuffle(n, func(i, j int) { deliveries[i], deliveries[j] = deliveries[j], deliveries[i] })
	finished := make(map[int64]bool)
	want := int64(0)
	for _, d := range deliveries {
		if rng.IntN(2) == 0 {
			s.ack(d)
		} else {
			s.reject("no", d)
		}
		finished[d.Sequence] = true
		for finished[want+1] {
			want++
		}
		equal(s, "frontier", s.frontierOf("g"), want)
	}
	equal(s, "lag", s.groupLag("g"), 0)
}

func deadLetterMovesFrontier(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 1})
	s.fillPartition(0, 3)
	d := s.fetchNext("g", 1, 2)
	s.reject("no", d[0])
	equal(s, "frontier after a reject", s.frontierOf("g"), 1)
	s.reject("the last", d[1])
	equal(s, "frontier after another reject", s.frontierOf("g"), 2)
}

func waitingHoldsFrontier(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 4)
	d := s.fetchNext("g", 1, 2, 3, 4)
	s.ack(d[0], d[3])
	s.retry("later", time.Minute, d[1])
	s.release(d[2])
	equal(s, "frontier before a retry", s.frontierOf("g"), 1)
	s.clock.Advance(time.Hour)
	equal(s, "frontier after the delay", s.frontierOf("g"), 1)
	d = s.fetchNext("g", 2, 3)
	s.ack(d[0])
	equal(s, "frontier before an event in flight", s.frontierOf("g"), 2)
	s.expireLeases()
	equal(s, "frontier before an expired lease", s.frontierOf("g"), 2)
	s.ack(d[1])
	equal(s, "frontier", s.frontierOf("g"), 4)
}

func groupDescribesPartitions(s *subject) {
	s.createStream(3, "g")
	s.fillPartition(0, 4)
	s.fillPartition(2, 2)
	for _, d := range s.fetchEvents("g", 10) {
		if d.Partition == 2 || d.Sequence != 2 {
			s.ack(d)
		}
	}
	s.fillPartition(1, 3)
	info := s.groupInfo("g")
	equal(s, "stream and group", info.Stream+info.Name, s.stream.Name()+"g")
	oldest := s.clock.Now().UTC().Truncate(time.Microsecond)
	equalList(s, "partitions", info.Partitions, []rheo.PartitionInfo{
		{Partition: 0, Frontier: 1, Last: 4, Lag: 3, Unfinished: 1, InFlight: 1, OldestUnfinished: oldest},
		{Partition: 1, Frontier: 0, Last: 3, Lag: 3, Unfinished: 3, NotReached: 3, OldestUnfinished: oldest},
		{Partition: 2, Frontier: 2, Last: 2},
	})
	equal(s, "lag", info.Lag, 6)
	equal(s, "unfinished", info.Unfinished, 4)
	equal(s, "in flight", info.InFlight, 1)
	equal(s, "oldest unfinished", info.OldestUnfinished, oldest)
}

func groupCountsWaits(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 7)
	d := s.fetchEvents("g", 7)
	s.retry("boom", time.Hour, d[0])
	s.settleAll(store.Settlement{Outcome: store.Release, Delay: time.Hour}, d[1:3])
	s.release(d[3:]...)
	info := s.groupInfo("g")
	equal(s, "events that wait", info.Retrying, 7)
	if info.Behind == 0 && info.PutOff == 0 && !s.config.UnlimitedWaiting {
		return // the store doesn't report these counts
	}
	equal(s, "events behind", info.Behind, 4)
	equal(s, "events put off", info.PutOff, 2)
}

func (s *subject) checkCounts(when, group string, inFlight, retrying, dead int64) {
	s.Helper()
	info := s.groupInfo(group)
	equal(s, "in flight "+when, info.InFlight, inFlight)
	equal(s, "retrying "+when, info.Retrying, retrying)
	equal(s, "dead letters "+when, info.DeadLetters, dead)
	equal(s, "dead letters listed "+when, len(s.deadLetters(group)), int(dead))
}

func groupCountsEvents(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 2})
	s.fillPartition(0, 10)
	s.checkCounts("at first", "g", 0, 0, 0)
	d := s.fetchNext("g", 1, 2, 3, 4, 5, 6)
	s.checkCounts("after a fetch", "g", 6, 0, 0)
	s.ack(d[0])
	s.checkCounts("after an ack", "g", 5, 0, 0)
	s.retry("later", time.Hour, d[1])
	s.checkCounts("after a delayed retry", "g", 4, 1, 0)
	s.retry("now", 0, d[2])
	s.release(d[3])
	s.checkCounts("after a retry and a release", "g", 2, 3, 0)
	s.reject("no", d[4])
	s.checkCounts("after a reject", "g", 1, 3, 1)
	s.expireLeases()
	s.checkCounts("after a lease has expired", "g", 0, 4, 1)
	s.renew("g", leaseDuration, d[5])
	s.checkCounts("after a late renewal", "g", 1, 3, 1)
	s.expireLeases()
	s.fetchNext("g", 3, 4, 6)
	s.checkCounts("after a fetch of the retries", "g", 3, 1, 1)
	s.expireLeases()
	d = s.fetchAll("g", 3, 4, 7, 8, 9, 10) // event 6 is now suspected of crashing its process
	s.checkCounts("after a fetch that has found a suspect", "g", 6, 2, 1)
	s.reject("the last", d[0])
	s.ack(d[1:]...)
	s.checkCounts("after the last attempt", "g", 0, 2, 2)
}

func unfinishedIncludesNew(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 6)
	check := func(when string, unfinished int64) {
		s.Helper()
		equal(s, "unfinished "+when, s.groupInfo("g").Unfinished, unfinished)
	}
	check("at first", 6)
	d := s.fetchNext("g", 1, 2, 3)
	check("after a fetch", 6)
	s.retry("again", 0, d...)
	check("after a retry", 6)
	s.ack(s.fetchNext("g", 1, 2, 3)...)
	check("after three acks", 3)
	d = s.fetchNext("g", 4, 5)
	s.ack(d[1])
	check("after the ack of 5 but not of 4", 2)
	s.reject("no", d[0])
	check("after a reject", 1)
	s.fillPartition(0, 2)
	check("after an append", 3)
}

func oldestUnfinished(s *subject) {
	s.createStream(2, "g")
	check := func(when string, want time.Time) {
		s.Helper()
		info := s.groupInfo("g")
		if !info.OldestUnfinished.Equal(want.Truncate(time.Microsecond)) {
			s.Fatalf("oldest unfinished event %s: got %v, want %v", when, info.OldestUnfinished, want)
		}
	}
	check("of an empty stream", time.Time{})
	first := s.clock.Now()
	s.fillPartition(0, 1)
	s.clock.Advance(10 * time.Second)
	second := s.clock.Now()
	s.fillPartition(0, 1)
	s.fillPartition(1, 1)
	s.clock.Advance(5 * time.Second)
	check("at first", first)
	deliveries := s.fetchEvents("g", 10)
	check("in flight", first)
	for _, d := range deliveries {
		if d.ID == "0-1" {
			s.ack(d)
		}
	}
	check("after the first is finished", second)
	for _, d := range deliveries {
		_ = s.tryAck(s.store, d) // event 0-1 is already finished
	}
	check("after all are finished", time.Time{})
}

// Acknowledging every other event leaves more separate unfinished ranges than a store may be willing to track. The
// store may then stop delivering new events, provided that it reports the partition as blocked, and resumes once old
// events are finished.
func manySeparateEvents(s *subject) {
	s.createStream(1, "g")
	n := s.scaleCount(2*10_000 + 400)
	s.fillPartition(0, n)
	var open []*rheo.Delivery
	delivered := 0
	for {
		deliveries := s.fetchOnce("g", store.FetchRequest{Max: 200, LeaseDuration: time.Hour})
		if len(deliveries) == 0 {
			break
		}
		delivered += len(deliveries)
		var done []*rheo.Delivery
		for _, d := range deliveries {
			if d.Sequence%2 == 0 {
				done = append(done, d)
			} else {
				open = append(open, d)
			}
		}
		s.ack(done...)
	}
	if delivered < n && s.groupInfo("g").Partitions[0].Blocked == "" {
		s.Fatalf("%d of %d events were delivered, no more come, and the group does not say why", delivered, n)
	}
	s.retry("retries go on", 0, open[0])
	s.ack(s.fetchAll("g", 1)...)
	for i := 1; i < len(open); i += 1000 {
		s.ack(open[i:min(i+1000, len(open))]...)
	}
	s.finishAll("g")
	p := s.groupInfo("g").Partitions[0]
	equal(s, "blocked", p.Blocked, "")
	equal(s, "frontier", p.Frontier, int64(n))
	equal(s, "lag", p.Lag, 0)
	equal(s, "unfinished", p.Unfinished, 0)
}
