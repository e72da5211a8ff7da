package storetest

import (
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases check that a deliverable event is never held up by a clock that was set back, by its key's backlog, or by
// the handling of suspects, which are suspected poison messages (see strikes.go).

// fetchSkipping fetches from group "g" until it gets events or nothing is due.
func (s *subject) fetchSkipping(r store.FetchRequest) []*rheo.Delivery {
	s.Helper()
	for {
		deliveries, report := s.fetchReport("g", r)
		if len(deliveries) > 0 || report.Skipped == 0 {
			return deliveries
		}
	}
}

// forEachGroup calls check with a fresh group "g" for each configuration.
func (s *subject) forEachGroup(configs []rheo.GroupConfig, check func(config rheo.GroupConfig)) {
	s.Helper()
	for _, config := range configs {
		s.Logf("with ordering %q and MaxPerKey %d", config.Ordering, config.MaxPerKey)
		s.createGroup("g", config)
		check(config)
		s.noError(s.stream.Group("g").Delete(s.Context()))
		s.clock.Advance(time.Second)
	}
}

// parkedBacklog is a backlog large enough that every store moves it into per-key queues.
const parkedBacklog = 1200

func freeKeysIgnoreClock(s *subject) {
	random := s.newRandom()
	outcomes := []store.Outcome{store.Acknowledge, store.Release, store.Retry}
	configs := []rheo.GroupConfig{{Ordering: rheo.OrderingKey}, {MaxPerKey: 2}}
	s.createStream(1)
	for _, n := range []int{40, parkedBacklog} {
		s.appendCycle(n, "ab")
		s.forEachGroup(configs, func(rheo.GroupConfig) {
			for round := range 8 {
				deliveries := s.fetchSkipping(store.FetchRequest{Max: 4})
				if len(deliveries) == 0 {
					s.Fatalf("round %d: a fetch returned none of %d events, although their keys are free", round, n)
				}
				deliveries = append(deliveries, s.fetchSkipping(store.FetchRequest{Max: 2000})...)
				s.settleAll(store.Settlement{Outcome: outcomes[random.IntN(len(outcomes))]}, deliveries[:1])
				s.release(deliveries[1:]...)
				s.clock.Advance(-time.Second << random.IntN(20))
			}
		})
	}
}

func turnsIgnoreClock(s *subject) {
	const keys = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMN" // more keys than a one-event fetch examines
	s.createStream(1, "g")
	s.appendCycle(3*len(keys), keys)
	s.queueAll()
	for round := range 2 {
		s.clock.Advance(-time.Hour)
		served := make(map[string]bool)
		for range keys {
			deliveries := s.fetchInTurn(1, 1, nil)
			equal(s, "events of a fetch", len(deliveries), 1)
			served[deliveries[0].Key] = true
			s.ack(deliveries...)
		}
		equal(s, fmt.Sprint("keys that had a turn in round ", round), len(served), len(keys))
	}
}

func retriesPassBacklog(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxPerKey: 40})
	s.appendCycle(parkedBacklog, "a")
	s.checkRetriesPassBacklog(nil)
}

func retriesPassBacklogInTurn(s *subject) {
	s.createStream(1)
	for _, key := range []string{"a", ""} {
		s.forEachGroup([]rheo.GroupConfig{{Start: rheo.End, Ordering: rheo.OrderingNone}}, func(rheo.GroupConfig) {
			s.appendFor(slices.Repeat([]string{key}, 400)...)
			s.checkRetriesPassBacklog(&store.Turns{New: 5000, PerKey: 40})
		})
	}
}

// checkRetriesPassBacklog delays 80 events of one key for a day and the next 40 for a second, and checks that the key's
// backlog doesn't starve the retries that become due.
func (s *subject) checkRetriesPassBacklog(turns *store.Turns) {
	s.Helper()
	for _, delay := range []time.Duration{24 * time.Hour, 24 * time.Hour, time.Second} {
		deliveries := s.fetchSkipping(store.FetchRequest{Max: 40, Turns: turns})
		if turns == nil {
			s.fetchAll("g") // the backlog now waits behind its key
		}
		s.retry("failed", delay, deliveries...)
	}
	s.ack(s.fetchSkipping(store.FetchRequest{Turns: turns})...)
	s.clock.Advance(2 * time.Second)
	for _, size := range []int{1, 2} {
		s.fetchUntilAttempt(2, store.FetchRequest{Max: size, Turns: turns})
		if turns != nil { // endless retries must not starve new events either
			s.fetchUntilAttempt(1, store.FetchRequest{Max: size, Turns: turns})
		}
	}
}

// fetchUntilAttempt fails the test unless it gets an event with the given attempt number within 40 fetches, which
// leaves a store room to choose at random. It acknowledges first attempts, and releases retries so that they become due
// again.
func (s *subject) fetchUntilAttempt(attempt int, r store.FetchRequest) {
	s.Helper()
	for range 40 {
		deliveries := s.fetchSkipping(r)
		for _, d := range deliveries {
			how := store.Settlement{Outcome: store.Acknowledge}
			if d.Attempt > 1 {
				how = store.Settlement{Outcome: store.Release, Delay: time.Second}
			}
			s.settleAll(how, []*rheo.Delivery{d})
		}
		s.clock.Advance(2 * time.Second)
		if slices.ContainsFunc(deliveries, func(d *rheo.Delivery) bool { return d.Attempt == attempt }) {
			return
		}
	}
	s.Fatalf("40 fetches of %d returned no event with attempt %d", r.Max, attempt)
}

// Like a real consumer, this case starts fetching suspects when a report announces them, and stops when such a fetch
// comes back empty. Each suspect fails once before it succeeds.
func suspectsFollowRetries(s *subject) {
	const n = 6
	random := s.newRandom()
	s.createStream(1)
	s.appendCycle(n, "a")
	configs := []rheo.GroupConfig{{Ordering: rheo.OrderingKey}, {Ordering: rheo.OrderingPartition}, {MaxPerKey: n}}
	s.forEachGroup(configs, func(config rheo.GroupConfig) {
		s.makeSuspects(n, "g")
		finished := 0
		hasSuspects := false
		for fetches := 0; finished < n; fetches++ {
			if fetches == 10*n {
				s.Fatalf("%d fetches have finished only %d of %d suspects", fetches, finished, n)
			}
			s.clock.Advance(300 * time.Millisecond)
			deliveries, report := s.fetchReport("g", store.FetchRequest{Max: n, Alone: hasSuspects})
			if hasSuspects {
				s.retry("busy", time.Duration(random.IntN(2))*time.Second, deliveries...)
				hasSuspects = len(deliveries) > 0
				continue
			}
			hasSuspects = report.SuspectDue
			finished += len(deliveries)
			if config.MaxPerKey == 0 && len(deliveries) > 0 {
				equal(s, "a suspect behind a leased event is reported", report.SuspectDue, false)
			}
			if config.Ordering == rheo.OrderingKey && len(deliveries) > 0 && finished < n {
				equal(s, "KeyWaits", report.KeyWaits, true)
			}
			s.ack(deliveries...)
		}
	})
}

// The first event without a key is a suspect. It must not use up a one-event fetch that could return the next event.
func suspectTakesNoPlace(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.appendFor("", "", "ann")
	s.fetchNext("g", 1)
	s.expireLeases()
	s.fetchAll("g", 1, 2, 3)
	s.expireLeases()
	s.fetchNext("g", 2)
}

func servedKeyKeepsCounts(s *subject) {
	s.createStream(1, "g")
	s.appendCycle(100, "a")
	s.retry("failed", time.Hour, s.fetchInTurn(100, 100, nil)...)
	s.appendCycle(2, "b")
	s.ack(s.fetchInTurn(1, 1, nil)...)
	info := s.groupInfo("g")
	if info.WaitingForTime < 99 { // a store that estimates may count one retry as due
		s.Errorf("%d of 100 retries count as waiting for their time", info.WaitingForTime)
	}
}
