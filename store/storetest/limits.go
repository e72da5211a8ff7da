package storetest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

var limitKeeper = ability{"store.LimitKeeper", func(s *subject) bool { return hasInterface[store.LimitKeeper](s.store) }}

// These cases cover rate limits, throttling and paused keys; see [store.LimitKeeper].
func limitCases() []testCase {
	cases := []testCase{
		{name: "a record is replaced only with its version", run: recordsAreSwapped},
		{name: "one of several swaps wins", run: oneSwapWins},
		{name: "expired records can be removed", run: expiredRecordsAreRemoved},
		{name: "a new group has no records of a deleted one", run: recordsGoWithTheirGroup},
		{name: "each fetch reports the limits", run: fetchReportsLimits},
		{name: "the pause of a key can be seen, ended and erased", run: keyPauseIsShown},
		{name: "a paused key is erased also if the log has no event of it", run: keyWithoutEventsIsErased},
		{name: "a paused key is erased with its scheduled event", needs: []ability{scheduler}, run: keyOfScheduledIsErased},
		{name: "the pause of a key lasts over a restart", needs: []ability{durable}, run: keyPauseOutlastsRestart},
		{name: "a fetch for no event of a key leases nothing", run: fetchOnlyQueues},
		{name: "keys take turns among the events of a filter", run: turnsFollowFilter},
		{name: "keys take turns after the clock was set back", isLarge: true, run: turnsIgnoreClock},
		{name: "a key that has its turn does not make retries count as ready", run: servedKeyKeepsCounts},
		{name: "due retries and the backlog of their key share its turns", isLarge: true, run: retriesPassBacklogInTurn},
		{name: "many closed keys can be opened", isLarge: true, run: manyKeysAreOpened},
		{name: "the events of one key can be retried and given up", run: keyIsRepaired},
		{name: "consumers share the rates", run: consumersShareRates},
	}
	cases = append(cases, claimableCases()...)
	for _, config := range []rheo.GroupConfig{{Ordering: rheo.OrderingNone}, {Ordering: rheo.OrderingKey}, {Ordering: rheo.OrderingNone, MaxPerKey: 5}} {
		with := fmt.Sprintf(", with ordering %s and MaxPerKey %d", config.Ordering, config.MaxPerKey)
		cases = append(cases,
			testCase{name: "keys take turns behind a backlog" + with, isLarge: true, run: func(s *subject) { keysTakeTurns(s, config) }},
			testCase{name: "a closed key waits for its time" + with, run: func(s *subject) { closedKeyWaits(s, config) }})
	}
	return addNeed(limitKeeper, cases)
}

func (s *subject) limitGroup() store.LimitGroup {
	return store.LimitGroup{Stream: s.stream.Name(), Group: "g"}
}

// newSwap returns a swap whose record expires after the given number of seconds.
func (s *subject) newSwap(id, replaces, version int64, seconds int) store.LimitSwap {
	expires := s.clock.Now().Add(time.Duration(seconds) * time.Second).UnixMicro()
	return store.LimitSwap{
		LimitRecord: store.LimitRecord{ID: id, Version: version, Expires: expires, Value: fmt.Sprintf(`{"é 1": %d}`, version)},
		Replaces:    replaces,
	}
}

func (s *subject) swapLimits(swaps ...store.LimitSwap) []bool {
	s.Helper()
	stored, err := s.store.(store.LimitKeeper).SwapLimits(s.Context(), s.limitGroup(), swaps)
	s.noError(err)
	return stored
}

func (s *subject) readLimits(r store.ReadLimitsRequest) []store.LimitRecord {
	s.Helper()
	r.LimitGroup = s.limitGroup()
	records, now, err := s.store.(store.LimitKeeper).ReadLimits(s.Context(), r)
	s.noError(err)
	s.checkTime("the time of the store", now, s.clock.Now())
	slices.SortFunc(records, func(a, b store.LimitRecord) int { return cmp.Compare(a.ID, b.ID) })
	return records
}

func recordsAreSwapped(s *subject) {
	const large = 1<<63 - 1
	s.createStream(2, "g", "other")
	equal(s, "records of a new group", len(s.readLimits(store.ReadLimitsRequest{IDs: []int64{0}})), 0)
	first := []store.LimitSwap{s.newSwap(0, 0, large-1, 30), s.newSwap(7, 0, 12, 10), s.newSwap(large, 99, 13, 20)}
	equalList(s, "stored", s.swapLimits(first...), []bool{true, true, true})
	second := []store.LimitSwap{s.newSwap(0, large, 21, 5), s.newSwap(7, 12, 22, 40), s.newSwap(large, 0, 23, 5)}
	equalList(s, "stored", s.swapLimits(second...), []bool{false, true, false})
	want := []store.LimitRecord{first[0].LimitRecord, second[1].LimitRecord, first[2].LimitRecord}
	equalList(s, "records", s.readLimits(store.ReadLimitsRequest{IDs: []int64{0, 5, 7, large}}), want)
	equalList(s, "the latest records", s.readLimits(store.ReadLimitsRequest{Latest: 2}), want[:2])

	keeper := s.store.(store.LimitKeeper)
	other := s.limitGroup()
	other.Group = "other"
	records, _, err := keeper.ReadLimits(s.Context(), store.ReadLimitsRequest{LimitGroup: other, Latest: 10})
	s.noError(err)
	equal(s, "records of another group", len(records), 0)
	other.Group = "missing"
	_, err = keeper.SwapLimits(s.Context(), other, first)
	s.checkError("a swap for a missing group", err, rheo.ErrNotFound)
}

func oneSwapWins(s *subject) {
	s.createStream(1, "g")
	version := int64(0)
	for round := range int64(3) {
		var winners atomic.Int64
		s.runTogether(8, func(i int) error {
			swap := s.newSwap(1, version, 100*round+int64(i)+1, 10)
			stored, err := s.store.(store.LimitKeeper).SwapLimits(s.Context(), s.limitGroup(), []store.LimitSwap{swap})
			if err == nil && stored[0] {
				winners.Add(1)
			}
			return err
		})
		equal(s, "swaps that have won", winners.Load(), 1)
		version = s.readLimits(store.ReadLimitsRequest{IDs: []int64{1}})[0].Version
	}
}

func expiredRecordsAreRemoved(s *subject) {
	s.createStream(1, "g")
	var swaps []store.LimitSwap
	for id := range int64(1200) {
		swaps = append(swaps, s.newSwap(id, 0, id+1, 10))
	}
	s.swapLimits(swaps...)
	renewed := s.newSwap(5, 6, 5000, 60)
	s.swapLimits(renewed)
	remove := func() int {
		removed, err := s.store.(store.LimitKeeper).RemoveLimits(s.Context(), s.limitGroup(), 1000)
		s.noError(err)
		return removed
	}
	equal(s, "removed before their time", remove(), 0)
	s.clock.Advance(11 * time.Second)
	equalList(s, "removed", []int{remove(), remove(), remove()}, []int{1000, 199, 0})
	equalList(s, "records", s.readLimits(store.ReadLimitsRequest{Latest: 10}), []store.LimitRecord{renewed.LimitRecord})
}

func recordsGoWithTheirGroup(s *subject) {
	s.createStream(1, "g")
	old := s.limitGroup()
	old.GroupID = s.groupInfo("g").ID
	s.noError(s.stream.Group("g").PauseKey(s.Context(), "ann", "unpaid", time.Time{}))
	s.noError(s.stream.Group("g").Delete(s.Context()))
	s.clock.Advance(time.Second)
	s.createGroup("g", rheo.GroupConfig{})
	equal(s, "records", len(s.readLimits(store.ReadLimitsRequest{Latest: 10})), 0)
	equal(s, "HasLimits", s.groupInfo("g").HasLimits, false)
	_, err := s.store.(store.LimitKeeper).SwapLimits(s.Context(), old, []store.LimitSwap{s.newSwap(1, 0, 1, 10)})
	s.checkError("a swap for the deleted group", err, rheo.ErrNotFound)

	s.noError(s.stream.Group("g").PauseKey(s.Context(), "ann", "unpaid", time.Time{}))
	s.noError(s.stream.Delete(s.Context()))
	s.createStream(1, "g")
	equal(s, "records in a new stream", len(s.readLimits(store.ReadLimitsRequest{Latest: 10})), 0)
}

func fetchReportsLimits(s *subject) {
	s.createStream(3)
	rate := rheo.Rate{Events: 10, Per: time.Second}
	s.createGroup("g", rheo.GroupConfig{Rate: rate})
	s.fillPartition(1, 20)
	consumer := s.store
	if s.guarantees().Shared {
		consumer = s.joinStore()
	}
	check := func(want store.Limits) {
		s.Helper()
		deliveries, report, err := s.tryFetchReport(consumer, "g", store.FetchRequest{})
		s.noError(err)
		equal(s, "events", len(deliveries), 1)
		equal(s, "limits", report.Limits, want)
		equal(s, "HasLimits", s.groupInfo("g").HasLimits, want != store.Limits{MaxConcurrent: want.MaxConcurrent})
	}
	announce := func(a store.Announcement) {
		s.Helper()
		s.noError(s.store.(store.LimitKeeper).AnnounceLimits(s.Context(), s.limitGroup(), a))
	}
	check(store.Limits{Rate: store.Rate(rate)})
	s.createGroup("g", rheo.GroupConfig{RatePerKey: rate})
	check(store.Limits{Rate: store.Rate(rate), RatePerKey: store.Rate(rate)})
	s.createGroup("g", rheo.GroupConfig{Rate: rheo.Rate{Events: -1}, RatePerKey: rheo.Rate{Events: -1}})
	check(store.Limits{})
	s.createGroup("g", rheo.GroupConfig{MaxConcurrent: 5})
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 4})
	check(store.Limits{MaxConcurrent: 5})
	equal(s, "MaxConcurrent", s.groupInfo("g").Config.MaxConcurrent, 5)
	s.createGroup("g", rheo.GroupConfig{MaxConcurrent: -1})
	check(store.Limits{})
	announce(store.Announcement{Pause: 1<<63 - 1})
	announce(store.Announcement{EndPause: 1<<63 - 2})
	check(store.Limits{HasPausedKeys: true})
	announce(store.Announcement{EndPause: 1<<63 - 1})
	check(store.Limits{})
	until := s.clock.Now().Add(time.Hour).UnixMicro()
	announce(store.Announcement{WaitsUntil: until})
	announce(store.Announcement{WaitsUntil: until - 1})
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 3})
	s.seek("g", rheo.Beginning)
	check(store.Limits{WaitsUntil: until})
	s.clock.Advance(time.Hour + time.Millisecond)
	equal(s, "HasLimits after the wait", s.groupInfo("g").HasLimits, false)
}

func (s *subject) checkLimits(want ...rheo.Limit) {
	s.Helper()
	limits, err := s.stream.Group("g").Limits(s.Context(), 10)
	s.noError(err)
	equalList(s, "limits", limits, want)
}

func keyPauseIsShown(s *subject) {
	s.createStream(2, "g")
	s.appendFor("ann", "bob")
	group := s.stream.Group("g")
	until := s.clock.Now().Add(time.Hour).UTC().Truncate(time.Second)
	s.noError(group.PauseKey(s.Context(), "ann", "unpaid", time.Time{}))
	s.noError(group.PauseKey(s.Context(), "bob", "moves", until))
	bob := rheo.Limit{Key: "bob", Kind: rheo.LimitPause, Reason: "moves", Until: until}
	s.checkLimits(rheo.Limit{Key: "ann", Kind: rheo.LimitPause, Reason: "unpaid"}, bob)

	_, err := s.stream.EraseKeys(s.Context(), "ann")
	s.noError(err)
	s.checkLimits(rheo.Limit{Key: "(erased)", Kind: rheo.LimitPause}, bob)
	for _, record := range s.readLimits(store.ReadLimitsRequest{Latest: 10}) {
		equal(s, "a record has the erased key", strings.Contains(record.Value, "ann"), false)
	}
	s.noError(group.ResumeKey(s.Context(), "ann"))
	s.noError(group.ResumeKey(s.Context(), "never paused"))
	s.checkLimits(bob)
	s.clock.Advance(time.Hour)
	s.checkLimits()
	equal(s, "HasLimits", s.groupInfo("g").HasLimits, false)
}

func keyWithoutEventsIsErased(s *subject) {
	s.createStream(1, "g")
	s.noError(s.stream.Group("g").PauseKey(s.Context(), "ann", "unpaid", time.Time{}))
	// This filter selects only some of the key's events, so the pause must still name the key.
	_, err := s.stream.Erase(s.Context(), rheo.Filter{Keys: []string{"ann"}, Types: []string{"login"}})
	s.noError(err)
	s.checkLimits(rheo.Limit{Key: "ann", Kind: rheo.LimitPause, Reason: "unpaid"})
	_, err = s.stream.EraseKeys(s.Context(), "ann")
	s.noError(err)
	s.checkLimits(rheo.Limit{Key: "(erased)", Kind: rheo.LimitPause})
}

func keyOfScheduledIsErased(s *subject) {
	s.createStream(1, "g")
	s.schedule(rheo.ScheduledEvent{At: s.timeAfter(time.Hour), Event: rheo.Event{Key: "ann", Type: "reminder"}})
	s.noError(s.stream.Group("g").PauseKey(s.Context(), "ann", "unpaid", time.Time{}))
	_, err := s.stream.Erase(s.Context(), rheo.Filter{Types: []string{"reminder"}})
	s.noError(err)
	s.checkLimits(rheo.Limit{Key: "(erased)", Kind: rheo.LimitPause})
}

func keyPauseOutlastsRestart(s *subject) {
	s.createStream(1, "g")
	s.noError(s.stream.Group("g").PauseKey(s.Context(), "ann", "unpaid", time.Time{}))
	s.reopenStore()
	s.checkLimits(rheo.Limit{Key: "ann", Kind: rheo.LimitPause, Reason: "unpaid"})
}

func (s *subject) appendFor(keys ...string) {
	s.Helper()
	for some := range slices.Chunk(keys, 1000) {
		events := make([]rheo.Event, len(some))
		for i, key := range some {
			events[i] = rheo.Event{Key: key, Type: "of-" + key}
		}
		s.appendTo(0, events...)
	}
}

// queueAll moves all new events into per-key queues without leasing any.
func (s *subject) queueAll() {
	s.Helper()
	for hasMore := true; hasMore; {
		deliveries, report := s.fetchReport("g", store.FetchRequest{Turns: &store.Turns{New: 5000}})
		equal(s, "events of a fetch that only queues", len(deliveries), 0)
		hasMore = report.Skipped > 0
	}
}

// fetchInTurn makes round-robin fetches until it gets events or nothing is due.
func (s *subject) fetchInTurn(limit, perKey int, closed map[string]int64) []*rheo.Delivery {
	s.Helper()
	s.clock.Advance(time.Millisecond)
	for {
		deliveries, report := s.fetchReport("g", store.FetchRequest{Max: limit, Turns: &store.Turns{New: 5000, PerKey: perKey, Closed: closed}})
		if len(deliveries) > 0 || report.Skipped == 0 {
			return deliveries
		}
	}
}

func keysTakeTurns(s *subject, config rheo.GroupConfig) {
	const backlog = 6000
	s.createStream(1)
	s.createGroup("g", config)
	s.appendFor(slices.Repeat([]string{"large"}, backlog)...)
	s.appendFor("ann", "ann", "bob")
	s.queueAll()
	var order []int64
	for range 7 {
		deliveries := s.fetchInTurn(1, 1, nil)
		order = append(order, sequencesOf(deliveries)...)
		s.ack(deliveries...)
	}
	slices.Sort(order[:3])
	slices.Sort(order[3:5])
	equalList(s, "sequences", order, []int64{1, backlog + 1, backlog + 3, 2, backlog + 2, 3, 4})

	s.appendFor("cid", "", "", "")
	deliveries := s.fetchInTurn(100, 2, nil)
	equalList(s, "two events of each key, and all without one", sequencesOf(deliveries), []int64{5, 6, backlog + 4, backlog + 5, backlog + 6, backlog + 7})
	s.release(deliveries[:2]...)
	s.ack(deliveries[2:]...)
	deliveries = s.fetchInTurn(100, 3, nil)
	equalList(s, "released events keep their place", sequencesOf(deliveries), []int64{5, 6, 7})
	equal(s, "attempt", deliveries[0].Attempt, 1)
	s.ack(deliveries...)
	equal(s, "unfinished events", s.groupInfo("g").Unfinished, backlog-7)
	equalList(s, "a fetch without turns goes on", sequencesOf(s.fetchEvents("g", 1)), []int64{8})
}

func closedKeyWaits(s *subject, config rheo.GroupConfig) {
	s.createStream(1)
	s.createGroup("g", config)
	s.appendFor("ann", "ann", "bob", "cid", "ann")
	after := func(d time.Duration) int64 { return s.clock.Now().Add(d).UnixMicro() }
	check := func(what string, closed map[string]int64, want ...int64) {
		s.Helper()
		deliveries := s.fetchInTurn(10, 1, closed)
		equalList(s, what, sequencesOf(deliveries), want)
		if len(deliveries) > 0 {
			s.ack(deliveries...)
		}
	}
	open := func(keys ...string) int64 {
		s.Helper()
		count, err := s.store.Repair(s.Context(), store.RepairRequest{Stream: s.stream.Name(), Group: "g", Action: store.OpenKeys, Keys: keys})
		s.noError(err)
		return count
	}
	check("beside closed keys", map[string]int64{"ann": after(time.Minute), "cid": after(time.Hour), "bob": after(-time.Second)}, 3)
	s.appendFor("ann", "cid", "dan")
	check("for another fetch, and after more events", nil, 8)
	s.clock.Advance(time.Minute)
	check("at the time of a key", nil, 1)
	check("closed again", map[string]int64{"ann": after(time.Hour)})
	equal(s, "opened keys", open("ann", "bob"), 1)
	check("after one key was opened", nil, 2)
	equal(s, "opened keys", open(), 1)
	check("after all keys were opened", nil, 4, 5)
}

func manyKeysAreOpened(s *subject) {
	const keys = 1100
	s.createStream(1, "g")
	closed := make(map[string]int64)
	var names []string
	for i := range keys {
		names = append(names, fmt.Sprint("key-", i))
		closed[names[i]] = s.clock.Now().Add(time.Hour).UnixMicro()
	}
	s.appendFor(append(names, "free")...)
	equalList(s, "beside closed keys", sequencesOf(s.fetchInTurn(10, 1, closed)), []int64{keys + 1})
	equal(s, "events of closed keys", len(s.fetchInTurn(10, 1, closed)), 0)
	equal(s, "opened keys", s.repair("g", store.OpenKeys, nil), keys)
	equal(s, "events of opened keys", len(s.fetchEvents("g", 2*keys)), keys)
}

func fetchOnlyQueues(s *subject) {
	for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey, rheo.OrderingPartition} {
		s.createStream(2)
		s.createGroup("g", rheo.GroupConfig{Ordering: ordering})
		s.appendFor("ann", "ann", "bob", "")
		s.release(s.fetchEvents("g", 1)...)
		s.queueAll()
		equal(s, "events in flight", s.groupInfo("g").InFlight, 0)
		equalList(s, "sequences with ordering "+string(ordering), sequencesOf(s.fetchInTurn(10, 10, nil)), []int64{1, 2, 3, 4})
		s.noError(s.stream.Delete(s.Context()))
	}
}

func turnsFollowFilter(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"of-large", "of-ann"}}})
	s.appendFor(slices.Repeat([]string{"large", "other"}, 300)...)
	s.appendFor("ann", "other")
	deliveries := s.fetchInTurn(2, 1, nil)
	equalList(s, "sequences", sequencesOf(deliveries), []int64{1, 601})
	s.ack(deliveries...)
	equal(s, "unfinished events", s.groupInfo("g").Unfinished, 299)
}

func keyIsRepaired(s *subject) {
	s.createStream(1, "g")
	group := s.stream.Group("g")
	s.appendFor("ann", "bob", "ann", "ann", "bob")
	r := store.SettleRequest{Stream: s.stream.Name(), Group: "g"}
	for _, d := range s.fetchEvents("g", 2) {
		r.Settlements = append(r.Settlements, store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: time.Hour, Reason: "down"})
	}
	_, err := s.store.Settle(s.Context(), r)
	s.noError(err)
	s.queueAll()

	retried, err := group.RetryKeyNow(s.Context(), "bob")
	s.noError(err)
	equal(s, "retried events", retried, 1)
	givenUp, err := group.GiveUpKey(s.Context(), "ann")
	s.noError(err)
	equal(s, "events that were given up", givenUp, 3)
	equal(s, "dead letters", s.groupInfo("g").DeadLetters, 3)
	equalList(s, "the events that are left", sequencesOf(s.fetchInTurn(10, 10, nil)), []int64{2, 5})
}

// The store's clock is frozen, so the number of handler calls doesn't depend on the machine's speed.
func consumersShareRates(s *subject) {
	s.createStream(2)
	s.createGroup("g", rheo.GroupConfig{RatePerKey: rheo.Rate{Events: 1, Per: time.Hour}})
	s.noError(s.stream.Group("g").PauseKey(s.Context(), "cid", "unpaid", time.Time{}))
	s.appendFor(slices.Repeat([]string{"ann", "bob", "cid"}, 10)...)
	s.appendTo(1, rheo.Event{Key: "ann"}, rheo.Event{Key: "cid"})

	calls := make(chan string, 100)
	ctx, stop := context.WithCancel(s.Context())
	var consumers sync.WaitGroup
	defer consumers.Wait()
	defer stop()
	for range 3 {
		own := s.store
		if s.guarantees().Shared {
			own = s.joinStore()
		}
		consumer := rheo.NewConsumer(groupIn(own, s.stream.Name(), "g"), func(_ context.Context, d *rheo.Delivery) error {
			calls <- d.Key
			return nil
		}, &rheo.ConsumerOptions{LeaseDuration: 24 * time.Hour})
		consumers.Go(func() {
			if err := consumer.Run(ctx); err != nil {
				s.Errorf("Run: %v", err)
			}
		})
	}
	expect := func(want ...string) {
		s.Helper()
		var got []string
		for len(got) < len(want) && ctx.Err() == nil {
			select {
			case key := <-calls:
				got = append(got, key)
			case <-ctx.Done():
			}
		}
		equalList(s, "keys of the calls", sortIDs(got), want)
	}
	expect("ann", "bob")
	s.noError(s.stream.Group("g").ResumeKey(s.Context(), "cid"))
	expect("cid")
	s.clock.Advance(time.Hour)
	expect("ann", "bob", "cid")
	stop()
	consumers.Wait()
	equal(s, "further calls", len(calls), 0)
}
