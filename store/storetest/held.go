package storetest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

var (
	waker      = ability{"the repair action Wake", func(s *subject) bool { return s.store.Capabilities().WakesHeld }}
	holdKeeper = ability{"rheo.HoldKeeper", func(s *subject) bool { return hasInterface[rheo.HoldKeeper](s.store) }}
)

// These cases cover "held" events, which a consumer's circuit breaker has deferred, and which store.Wake makes due
// early; see [store.Settlement].Held. A "hold" records which key or type a process is deferring.
func heldCases() []testCase {
	cases := []testCase{
		{name: "the mark lasts until the next fetch", run: markLastsUntilFetch},
		{name: "held and other events in one batch differ", run: neighboursKeepHeld},
		{name: "RetryNow ends the wait of held events", run: retryNowWakes},
		{name: "RetryNow of held events leaves a share for new events", isLarge: true, run: repairedLeaveAShare(0, retryDeferredNow)},
		{name: "a held event comes at its own time", run: heldEventComesInTime},
		{name: "the mark lasts over a restart", needs: []ability{durable}, run: markOutlastsRestart},
		{name: "a wake lets a partition in order go on", run: wakeFreesPartition},
		{name: "the woken events of a key come in one fetch", run: wokenEventsComeTogether},
	}
	// The sizes vary because a store may use different structures and code paths for a few waiting events and for many.
	for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey} {
		for _, perKey := range []int{2, 40, 1100} {
			cases = append(cases, testCase{
				name:    fmt.Sprintf("a wake finds %d events of each key, with ordering %s", perKey, ordering),
				run:     func(s *subject) { wakeFindsHeld(s, ordering, perKey) },
				isLarge: perKey > 1000,
			})
		}
	}
	return append(addNeed(waker, cases), addNeed(holdKeeper, []testCase{
		{name: "all processes see the holds of each", run: holdsAreShown},
		{name: "holds expire", run: holdsExpire},
		{name: "holds change no settings", run: holdsChangeNoSettings},
		{name: "an erasure removes the holds", run: eraseRemovesHolds},
	})...)
}

func (s *subject) holdBack(deliveries ...*rheo.Delivery) {
	s.Helper()
	s.settleAll(store.Settlement{Outcome: store.Release, Delay: time.Hour, Held: true}, deliveries)
}

// describeMarks returns one character per delivery: "w" for held and woken, "h" for held only, and "-" for neither.
func describeMarks(deliveries []*rheo.Delivery) string {
	var letters strings.Builder
	for _, d := range deliveries {
		switch {
		case d.Lease.WasHeld && d.Lease.WasWoken:
			letters.WriteString("w")
		case d.Lease.WasHeld:
			letters.WriteString("h")
		case d.Lease.WasWoken:
			letters.WriteString("?")
		default:
			letters.WriteString("-")
		}
	}
	return letters.String()
}

// createFourWaits creates group "g" with four events that are delayed for an hour. Events 1 and 2 are held, and events
// 2 and 4 have failed.
func (s *subject) createFourWaits() {
	s.Helper()
	s.createStream(1, "g")
	s.fillPartition(0, 4)
	d := s.fetchNext("g", 1, 2, 3, 4)
	equal(s, "marks of new events", describeMarks(d), "----")
	s.noError(errors.Join(s.settle("g",
		store.Settlement{Lease: d[0].Lease, Outcome: store.Release, Delay: time.Hour, Held: true},
		store.Settlement{Lease: d[1].Lease, Outcome: store.Retry, Delay: time.Hour, Reason: "down", Held: true},
		store.Settlement{Lease: d[2].Lease, Outcome: store.Release, Delay: time.Hour},
		store.Settlement{Lease: d[3].Lease, Outcome: store.Retry, Delay: time.Hour, Reason: "down"},
	)...))
}

func markLastsUntilFetch(s *subject) {
	s.createFourWaits()
	equal(s, "events put off", s.groupInfo("g").PutOff, 2)
	s.fetchAll("g")
	equal(s, "events woken", s.repair("g", store.Wake, nil), 2)
	equal(s, "events woken again", s.repair("g", store.Wake, nil), 0)
	d := s.fetchAll("g", 1, 2)
	equal(s, "marks", describeMarks(d), "ww")
	equal(s, "attempts and last error", fmt.Sprint(d[0].Attempt, d[1].Attempt, d[1].LastError), "1 2down")
	s.settleAll(store.Settlement{Outcome: store.Release, Delay: time.Hour}, d)
	equal(s, "events woken after a delay was asked for", s.repair("g", store.Wake, nil), 0)
	s.clock.Advance(2 * time.Hour)
	equal(s, "marks after that", describeMarks(s.fetchAll("g", 1, 2, 3, 4)), "----")
}

func retryNowWakes(s *subject) {
	s.createFourWaits()
	equal(s, "events retried", s.repair("g", store.RetryNow, nil), 3)
	equal(s, "marks", describeMarks(s.fetchAll("g", 1, 2, 4)), "ww-")
}

func heldEventComesInTime(s *subject) {
	s.createFourWaits()
	s.clock.Advance(time.Hour - time.Second)
	s.fetchAll("g")
	s.clock.Advance(3 * time.Second)
	equal(s, "marks", describeMarks(s.fetchAll("g", 1, 2, 3, 4)), "hh--")
}

func markOutlastsRestart(s *subject) {
	s.createFourWaits()
	s.reopenStore()
	equal(s, "events woken", s.repair("g", store.Wake, nil), 2)
	s.reopenStore()
	equal(s, "marks", describeMarks(s.fetchAll("g", 1, 2)), "ww")
}

func wakeFreesPartition(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingPartition})
	s.fillPartition(0, 3)
	d := s.fetchNext("g", 1, 2)
	s.holdBack(d[0])
	s.release(d[1])
	s.fetchAll("g")
	equal(s, "events woken", s.repair("g", store.Wake, nil), 1)
	equal(s, "marks", describeMarks(s.fetchNext("g", 1, 2, 3)), "w--")
}

// When a held event's delay runs out, it is delivered without its key's other events, because it will probably fail
// again. A wake means that the key has recovered, so its events should catch up in one fetch.
func wokenEventsComeTogether(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.appendCycle(5, "a")
	s.holdBack(s.fetchAll("g", 1, 2, 3, 4, 5)...)
	equal(s, "events woken", s.repair("g", store.Wake, nil), 5)
	equal(s, "marks", describeMarks(s.fetchAll("g", 1, 2, 3, 4, 5)), "wwwww")
}

// finishWoken acknowledges every due event, and fails the test unless there are exactly n, all of them woken and with
// one of the given single-letter keys. It returns the highest sequence.
func (s *subject) finishWoken(n int, keys string) (last int64) {
	s.Helper()
	for deliveries := s.fetchEvents("g", 1000); len(deliveries) > 0; deliveries = s.fetchEvents("g", 1000) {
		for _, d := range deliveries {
			if !d.Lease.WasWoken || !strings.Contains(keys, d.Key) {
				s.Fatalf("event %d of key %s came with the lease %+v, want woken events of %q", d.Sequence, d.Key, d.Lease, keys)
			}
			last = max(last, d.Sequence)
		}
		s.ack(deliveries...)
		n -= len(deliveries)
	}
	equal(s, "woken events that have not come", n, 0)
	return last
}

// The events with keys a and b are held, while those with key c were delayed at a handler's request and must not be
// woken.
func wakeFindsHeld(s *subject, ordering rheo.Ordering, perKey int) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: ordering})
	s.appendCycle(3*perKey, "abc")
	var settlements []store.Settlement
	for i, d := range s.fetchEvents("g", 3*perKey) {
		delay := time.Hour + time.Duration(i)*300*time.Millisecond
		settlements = append(settlements, store.Settlement{Lease: d.Lease, Outcome: store.Release, Delay: delay, Held: d.Key != "c"})
	}
	for some := range slices.Chunk(settlements, 1000) {
		s.noError(errors.Join(s.settle("g", some...)...))
	}
	s.fetchAll("g")
	equal(s, "events put off", s.groupInfo("g").PutOff, int64(3*perKey))

	half := int64(3 * perKey / 2)
	equal(s, "events woken in a range", s.repair("g", store.Wake, map[int][]store.Range{0: {{From: 1, To: half}}}), int64(perKey))
	equal(s, "last event of the range", s.finishWoken(perKey, "ab"), half-1)

	woken, err := s.store.Repair(s.Context(), store.RepairRequest{
		Stream: s.stream.Name(), Group: "g", Action: store.Wake, Keys: []string{"a", "c", "nobody"},
	})
	s.noError(err)
	if others := woken - int64(perKey/2); others < 0 || others > 64 {
		s.Fatalf("a wake of one key with %d held events has woken %d", perKey/2, woken)
	}
	s.finishWoken(int(woken), "ab")
	for _, e := range s.readPendingPages("g", 1000) {
		if e.Sequence%3 == 1 {
			s.Fatalf("event %d of the woken key still waits", e.Sequence)
		}
	}

	equal(s, "other events woken", s.repair("g", store.Wake, nil), int64(perKey)-woken)
	s.finishWoken(perKey-int(woken), "b")
	equal(s, "events that wait as the handler has asked", s.groupInfo("g").PutOff, int64(perKey))
}

// saveHolds records that a process of group "g" is holding back the keys for a minute.
func (s *subject) saveHolds(consumer string, keys ...string) {
	s.Helper()
	var holds []rheo.Hold
	for _, key := range keys {
		holds = append(holds, rheo.Hold{Kind: rheo.HoldKey, Key: key, Reason: "no route", Since: s.clock.Now()})
	}
	s.noError(s.store.(rheo.HoldKeeper).SaveHolds(s.Context(), s.stream.Name(), "g", consumer, holds, time.Minute))
}

// checkHolds expects each hold in the form "process:key".
func (s *subject) checkHolds(want ...string) {
	s.Helper()
	var got []string
	for _, h := range s.groupInfo("g").Holds {
		got = append(got, h.Consumer+":"+h.Key)
	}
	equalList(s, "holds", sortIDs(got), want)
}

func holdsAreShown(s *subject) {
	s.createStream(2, "g", "other")
	keeper := s.store.(rheo.HoldKeeper)
	hold := rheo.Hold{
		Stream: s.stream.Name(), Group: "g", Consumer: "web-0", Kind: rheo.HoldType, Type: "refund", Reason: "unknown type",
		Since: s.clock.Now().UTC().Truncate(time.Second), More: 7,
	}
	s.noError(keeper.SaveHolds(s.Context(), hold.Stream, "g", "web-0", []rheo.Hold{hold}, time.Minute))
	equalList(s, "holds", s.groupInfo("g").Holds, []rheo.Hold{hold})
	equal(s, "holds of another group", len(s.groupInfo("other").Holds), 0)
	s.runTogether(4, func(i int) error {
		return keeper.SaveHolds(s.Context(), hold.Stream, "g", fmt.Sprint("web-", i), []rheo.Hold{{Kind: rheo.HoldKey, Key: "ann"}}, time.Minute)
	})
	s.checkHolds("web-0:ann", "web-1:ann", "web-2:ann", "web-3:ann")
	s.saveHolds("web-1", "bob", "cid")
	s.saveHolds("web-2")
	s.checkHolds("web-0:ann", "web-1:bob", "web-1:cid", "web-3:ann")
	err := keeper.SaveHolds(s.Context(), hold.Stream, "missing", "web-0", []rheo.Hold{hold}, time.Minute)
	equal(s, "a missing group is reported", errors.Is(err, rheo.ErrNotFound), true)
}

func holdsExpire(s *subject) {
	s.createStream(1, "g")
	s.saveHolds("killed", "ann")
	s.saveHolds("running", "ann")
	s.clock.Advance(50 * time.Second)
	s.saveHolds("running", "ann")
	s.checkHolds("killed:ann", "running:ann")
	s.clock.Advance(20 * time.Second)
	s.checkHolds("running:ann")
}

func holdsChangeNoSettings(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	before := s.groupInfo("g")
	first := s.fetchNext("g", 1)
	s.saveHolds("web", "ann")
	s.ack(first...)
	s.ack(s.fetchNext("g", 2)...)
	equalConfig(s, "configuration", s.groupInfo("g").Config, before.Config)
	equal(s, "last change", s.groupInfo("g").LastChange, nil)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 7})
	s.pauseGroup("repair", time.Time{})
	s.checkHolds("web:ann")
	s.saveHolds("web")
	s.checkHolds()
	s.checkPaused("repair", time.Time{})
	equal(s, "MaxAttempts", s.groupInfo("g").Config.MaxAttempts, 7)
}

func eraseRemovesHolds(s *subject) {
	s.createStream(1, "g")
	s.appendCycle(2, "ab")
	s.saveHolds("web-1", "a")
	s.saveHolds("web-2", "b") // this hold's reason could mention key a
	equal(s, "events erased", s.erase("a"), 1)
	s.checkHolds()
}
