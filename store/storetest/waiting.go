package storetest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// In these cases, so many events are waiting that a store may move them into a separate structure.
func waitingCases() []testCase {
	return []testCase{
		{name: "retries do not stop the partition", run: retriesStopNothing},
		{name: "retries do not starve events that were given back, or whose lease has ended", run: retriesStarveNothing},
		{name: "a flood of one key does not stop the partition", run: floodStopsNothing},
		{name: "a free key goes on after the clock was set back", isLarge: true, run: freeKeysIgnoreClock},
		{name: "a due retry passes the backlog of its key", run: retriesPassBacklog},
		{name: "new and replayed events wait behind an earlier one of their key", isLarge: true, run: waitingKeepOrder},
		{name: "waiting events follow a change of the ordering", isLarge: true, needs: []ability{reorderer}, run: waitingFollowOrdering},
		{name: "any number of separate dead letters is redriven, and comes in order", run: redriveSeparate},
		{name: "a repair reaches all waiting events", isLarge: true, run: waitingAreRepaired},
		{name: "waiting events outlast a trim, but not an erasure or a seek", run: waitingAndRetention},
	}
}

// manyWaiting returns a number of waiting events that the store must be able to cope with.
func (s *subject) manyWaiting() int {
	if s.config.UnlimitedWaiting {
		return ledger.MaxBehind + 200
	}
	return 1200
}

// appendCycle appends n events to partition 0, using the characters of keys in rotation as their keys.
func (s *subject) appendCycle(n int, keys string) {
	s.Helper()
	events := make([]rheo.Event, n)
	for i := range events {
		events[i].Key = string(keys[i%len(keys)])
	}
	for batch := range slices.Chunk(events, 2000) {
		s.appendTo(0, batch...)
	}
}

// failAll makes the next n events of group "g" fail. Each is delayed by a little over an hour, with later events
// becoming due first.
func (s *subject) failAll(n int) {
	s.Helper()
	for n > 0 {
		var retries []store.Settlement
		for _, d := range s.fetchEvents("g", min(n, 2000)) {
			delay := time.Hour + time.Duration(n-len(retries))*time.Millisecond
			retries = append(retries, store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: delay, Reason: "down"})
		}
		equal(s, "events fetched while others wait", len(retries), min(n, 2000))
		s.noError(errors.Join(s.settle("g", retries...)...))
		n -= len(retries)
	}
}

// createWaiting creates group "g" with n failed events, followed by one finished event with the key "z".
func (s *subject) createWaiting(c rheo.GroupConfig, n int, keys string) {
	s.Helper()
	s.createStream(1)
	s.createGroup("g", c)
	s.appendCycle(n, keys)
	s.failAll(n)
	s.appendCycle(1, "z")
	s.ack(s.fetchAll("g", int64(n+1))...)
}

func (s *subject) checkWaiting(frontier, n int64) {
	s.Helper()
	p := s.groupInfo("g").Partitions[0]
	equal(s, "frontier, waiting and in flight", fmt.Sprint(p.Frontier, p.Retrying, p.InFlight), fmt.Sprint(frontier, n, 0))
}

// checkKeyOrder finishes all due events of group "g", and fails the test unless there are n and each key's events
// arrive in order.
func (s *subject) checkKeyOrder(n int) {
	s.Helper()
	last := make(map[string]int64)
	for deliveries := s.fetchEvents("g", n/4); len(deliveries) > 0; deliveries = s.fetchEvents("g", n/4+1) {
		for _, d := range deliveries {
			if d.Sequence <= last[d.Key] {
				s.Fatalf("event %d of key %s came after event %d", d.Sequence, d.Key, last[d.Key])
			}
			last[d.Key] = d.Sequence
		}
		s.ack(deliveries...)
		n -= len(deliveries)
	}
	equal(s, "events that have not come", n, 0)
}

func retriesStopNothing(s *subject) {
	n := s.manyWaiting()
	s.createWaiting(rheo.GroupConfig{Ordering: rheo.OrderingNone}, n, "abc")
	s.checkWaiting(0, int64(n))
	equal(s, "blocked", s.groupInfo("g").Partitions[0].Blocked, "")
	s.clock.Advance(2 * time.Hour)
	d := s.fetchEvents("g", 1)
	equal(s, "events that are due", len(d), 1)
	equal(s, "attempt and last error", fmt.Sprint(d[0].Attempt, d[0].LastError), "2down")
}

// The retries have lower sequences than the healthy events, and become due again before the consumer has worked through
// them.
func retriesStarveNothing(s *subject) {
	const (
		failing   = 80
		healthy   = 4
		fetchSize = 10
	)
	s.createStream(1)
	events := make([]rheo.Event, failing+healthy)
	for i := range events {
		events[i].Key = fmt.Sprint("customer-", i)
	}
	s.appendTo(0, events...)
	for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey} {
		group := string(ordering)
		s.createGroup(group, rheo.GroupConfig{Ordering: ordering, MaxAttempts: 100})
		all := s.fetchEvents(group, len(events))
		s.retry("down", time.Second, all[:failing]...)
		s.release(all[failing])
		s.clock.Advance(time.Hour)
		left := healthy
		for round := 0; left > 0 && round < 2*len(events)/fetchSize; round++ {
			for _, d := range s.fetchEvents(group, fetchSize) {
				if d.Sequence > failing {
					left--
					s.ack(d)
				} else {
					s.retry("down", time.Second, d)
				}
			}
			s.clock.Advance(2 * time.Second)
		}
		equal(s, "healthy events that have not come with the ordering "+group, left, 0)
	}
}

func floodStopsNothing(s *subject) {
	n := s.manyWaiting()
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingNone, MaxPerKey: 2})
	s.appendCycle(n, "a")
	s.appendCycle(2, "bc")
	deliveries := s.fetchEvents("g", 500)
	equalList(s, "events fetched", sequencesOf(deliveries), []int64{1, 2, int64(n + 1), int64(n + 2)})
	s.ack(deliveries...)
	s.checkWaiting(2, int64(n-2))
	s.fetchAll("g", 3, 4)
}

func waitingKeepOrder(s *subject) {
	s.createWaiting(rheo.GroupConfig{Ordering: rheo.OrderingKey}, 100, "abcd")
	s.appendCycle(3, "aby")
	s.ack(s.fetchAll("g", 104)...)
	equal(s, "events replayed", s.replay("g", where("sequence", "in", []int{2, 7})), 2)
	s.ack(s.fetchAll("g", 2)...) // event 7 waits behind event 3
	s.checkWaiting(0, 101)
	s.clock.Advance(2 * time.Hour)
	s.checkKeyOrder(101)
}

func waitingFollowOrdering(s *subject) {
	const n = 1100
	s.createWaiting(rheo.GroupConfig{Ordering: rheo.OrderingNone}, n, "ab")
	s.setOrdering("g", rheo.OrderingKey)
	s.clock.Advance(time.Hour + 2500*time.Microsecond) // the last two are due
	s.fetchAll("g")
	s.setOrdering("g", rheo.OrderingNone)
	equalList(s, "events that are due", slices.Sorted(slices.Values(sequencesOf(s.fetchEvents("g", 9)))), []int64{n - 1, n})
	s.clock.Advance(time.Hour)
	s.setOrdering("g", rheo.OrderingPartition)
	s.ack(s.fetchNext("g", 1, 2, 3)...)
	s.setOrdering("g", rheo.OrderingKey)
	s.checkKeyOrder(n - 3)
}

func waitingAreRepaired(s *subject) {
	const n = 1200
	s.createWaiting(rheo.GroupConfig{Ordering: rheo.OrderingNone}, n, "abc")
	pending := s.readPendingPages("g", 500)
	equal(s, "pending events", len(pending), n)
	for i, e := range pending {
		equal(s, "pending event", fmt.Sprint(e.Sequence, e.Attempts, e.LastError, e.Until.IsZero()), fmt.Sprint(i+1, 1, "down", false))
	}
	equal(s, "given up", s.repair("g", store.GiveUp, map[int][]store.Range{0: {{From: 1, To: 2}, {From: n, To: n + 1}}}), 3)
	s.checkDeadLetters("g", 1, 2, n)
	s.checkWaiting(2, n-3)
	equal(s, "retried", s.repair("g", store.RetryNow, nil), n-3)
	equal(s, "events that came", len(s.finishAll("g")), n-3)
	s.checkWaiting(n+1, 0)
}

func waitingAndRetention(s *subject) {
	s.createWaiting(rheo.GroupConfig{Ordering: rheo.OrderingNone}, 120, "abc")
	equal(s, "events erased", s.erase("a"), 40)
	s.checkWaiting(1, 80)
	equal(s, "events trimmed", s.trim(1000, 60), 60)
	equal(s, "events trimmed later", s.trim(1000, 121), 61)
	s.clock.Advance(2 * time.Hour)
	deliveries := s.fetchEvents("g", 200)
	equal(s, "events that came", len(deliveries), 80)
	s.retry("still down", time.Hour, deliveries...)
	s.appendCycle(1, "z")
	s.ack(s.fetchAll("g", 122)...)
	s.seek("g", rheo.End)
	s.clock.Advance(2 * time.Hour)
	s.fetchAll("g")
	s.checkWaiting(122, 0)
}

func durableWaitingCase() testCase {
	return testCase{name: "waiting events outlast a restart", needs: []ability{durable}, run: waitingOutlastRestart}
}

func waitingOutlastRestart(s *subject) {
	s.createWaiting(rheo.GroupConfig{Ordering: rheo.OrderingKey}, 100, "abcd")
	s.reopenStore()
	s.appendCycle(2, "ay")
	s.ack(s.fetchAll("g", 103)...)
	s.checkWaiting(0, 101)
	s.clock.Advance(2 * time.Hour)
	s.checkKeyOrder(101)
}
