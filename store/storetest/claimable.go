package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Round-robin scheduling moves a whole backlog into per-key queues. GroupInfo.Claimable, which autoscalers read, must
// include that backlog only if more processes would help. Stores may estimate, so these cases allow a wide margin.

const queuedBacklog = 600

func claimableCases() []testCase {
	byKey := rheo.GroupConfig{Ordering: rheo.OrderingKey}
	capped := rheo.GroupConfig{MaxPerKey: 5}
	filtered := rheo.GroupConfig{Ordering: rheo.OrderingKey, Filter: rheo.Filter{Types: []string{"of-0", "of-1", "of-2", "of-3", "of-4", "of-5"}}}
	return []testCase{
		{name: "the backlog of many idle keys is claimable", run: idleKeysAreClaimable(byKey, 150, 5)},
		{name: "the backlog of a few idle keys is claimable", run: idleKeysAreClaimable(byKey, 4, 1)},
		{name: "the backlog of idle keys is claimable with a filter", run: idleKeysAreClaimable(filtered, 12, 2)},
		{name: "the backlog of keys below MaxPerKey is claimable", run: idleKeysAreClaimable(capped, 3, 5)},
		{name: "the backlog of keys below their rate is claimable", run: idleKeysAreClaimable(rheo.GroupConfig{RatePerKey: rheo.Rate{Events: 1000, Per: time.Second}}, 20, 5)},
		{name: "the backlog of keys that fall idle between fetches is claimable", run: piledUpKeysAreClaimable},
		{name: "a large redrive is claimable, unless it waits for one key", run: redrivenAreClaimable},
		{name: "the backlog of one busy key is not claimable", run: busyKeysAreNotClaimable(byKey, 1, 10)},
		{name: "the backlog of several busy keys is not claimable", run: busyKeysAreNotClaimable(byKey, 6, 12)},
		{name: "the backlog of keys at MaxPerKey is not claimable", run: busyKeysAreNotClaimable(capped, 3, 20)},
		{name: "the backlog of keys behind a retry is not claimable", run: failedKeysAreNotClaimable},
		{name: "the backlog of paused keys is not claimable", run: pausedKeysAreNotClaimable},
	}
}

// queueBacklog spreads queuedBacklog events over keys named 0, 1, 2 and so on, and moves them into per-key queues.
func (s *subject) queueBacklog(config rheo.GroupConfig, keys int) {
	s.Helper()
	s.createStream(1)
	s.createGroup("g", config)
	names := make([]string, queuedBacklog)
	for i := range names {
		names[i] = fmt.Sprint(i % keys)
	}
	s.appendFor(names...)
	s.queueAll()
}

func (s *subject) checkBacklogIsClaimable() {
	s.Helper()
	g := s.groupInfo("g")
	if g.Claimable < g.Unfinished/4 {
		s.Fatalf("%d of %d unfinished events are claimable, want at least a quarter", g.Claimable, g.Unfinished)
	}
}

func (s *subject) checkBacklogIsNotClaimable() {
	s.Helper()
	g := s.groupInfo("g")
	if g.Claimable > g.Unfinished/20 {
		s.Fatalf("%d of %d unfinished events are claimable, want next to none", g.Claimable, g.Unfinished)
	}
}

func idleKeysAreClaimable(config rheo.GroupConfig, keys, handlers int) func(*subject) {
	return func(s *subject) {
		s.queueBacklog(config, keys)
		for range 3 {
			leased := s.fetchInTurn(handlers, store.MaxBatch, nil)
			s.checkBacklogIsClaimable()
			s.ack(leased...)
		}
	}
}

// piledUpKeysAreClaimable imitates a consumer with fast handlers, which prefetches several events of every key.
func piledUpKeysAreClaimable(s *subject) {
	const keys = 12
	s.queueBacklog(rheo.GroupConfig{Ordering: rheo.OrderingKey}, keys)
	leased := make(map[string][]*rheo.Delivery)
	fetch := func(events int) {
		for _, d := range s.fetchInTurn(events, store.MaxBatch, nil) {
			leased[d.Key] = append(leased[d.Key], d)
		}
	}
	finishHalfOfTheKeys := func(first int) {
		for key := first; key < first+keys/2; key++ {
			s.ack(leased[fmt.Sprint(key)]...)
		}
	}
	fetch(4 * keys)
	finishHalfOfTheKeys(0)
	fetch(2 * keys)
	finishHalfOfTheKeys(keys / 2)
	s.checkBacklogIsClaimable()
}

func busyKeysAreNotClaimable(config rheo.GroupConfig, keys, handlers int) func(*subject) {
	return func(s *subject) {
		s.queueBacklog(config, keys)
		s.ack(s.fetchInTurn(1, store.MaxBatch, nil)...) // fetching only one event leaves the other keys idle
		s.fetchInTurn(handlers, store.MaxBatch, nil)
		s.checkBacklogIsNotClaimable()
	}
}

func failedKeysAreNotClaimable(s *subject) {
	const keys = 6
	s.queueBacklog(rheo.GroupConfig{Ordering: rheo.OrderingKey}, keys)
	for range keys {
		s.retry("boom", time.Hour, s.fetchInTurn(1, 1, nil)[0])
	}
	equal(s, "events that overtake a retry", len(s.fetchInTurn(keys, store.MaxBatch, nil)), 0)
	s.checkBacklogIsNotClaimable()
}

func pausedKeysAreNotClaimable(s *subject) {
	const keys = 6
	s.queueBacklog(rheo.GroupConfig{Ordering: rheo.OrderingKey}, keys)
	closed := make(map[string]int64)
	for key := range keys {
		s.noError(s.stream.Group("g").PauseKey(s.Context(), fmt.Sprint(key), "unpaid", time.Time{}))
		closed[fmt.Sprint(key)] = s.clock.Now().Add(time.Hour).UnixMicro()
	}
	equal(s, "events of paused keys", len(s.fetchInTurn(keys, store.MaxBatch, closed)), 0)
	s.checkBacklogIsNotClaimable()
}
