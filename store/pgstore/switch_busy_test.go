package pgstore_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storetest"
)

// No handler begins while one may still work whose lease the switch has ended.
func TestSwitchKeepsLimits(t *testing.T) {
	t.Parallel()
	clock := storetest.NewClock()
	ctx := t.Context()
	d := newDatabase(t, pgstore.Options{Clock: clock, Logger: new(sharedLog).logger()})
	for i, config := range []rheo.GroupConfig{{MaxPerKey: 1}, {MaxConcurrent: 1}, {Ordering: rheo.OrderingKey}, {Ordering: rheo.OrderingPartition}} {
		stream := d.createStream(t, fmt.Sprint("s", i), 1)
		failOn(t, errorOf(stream.EnsureGroup(ctx, "g", &config)))
		failOn(t, errorOf(stream.Append(ctx, rheo.Event{Key: "a"}, rheo.Event{Key: "a"})))
		d.mustFetch(t, stream.Name(), "g", 1)
		for _, to := range []pgstore.Layout{pgstore.Ledgers, pgstore.Rows} {
			failOn(t, errorOf(d.store.Switch(ctx, to, store.GroupName{Stream: stream.Name(), Group: "g"})))
			clock.Advance(time.Minute - time.Second)
			early, err := d.fetch(ctx, stream.Name(), "g", 1, time.Minute)
			if err != nil || len(early) > 0 {
				t.Fatalf("%+v, to %s: %d events come beside the old handler, %v", config, to, len(early), err)
			}
			clock.Advance(time.Second)
			if again := d.mustFetch(t, stream.Name(), "g", 1)[0]; again.Attempt != 1 {
				t.Errorf("%+v, to %s: the event comes with attempt %d", config, to, again.Attempt)
			}
		}
	}
}

func TestSwitchKeepsThePauseOfAnOperator(t *testing.T) {
	t.Parallel()
	clock := storetest.NewClock()
	d := newDatabase(t, pgstore.Options{Clock: clock})
	group := d.createStream(t, "orders", 1, "g").Group("g")
	layout := pgstore.Rows
	for _, until := range []time.Time{{}, clock.Now().Add(time.Second), clock.Now().Add(time.Hour)} {
		failOn(t, group.Pause(t.Context(), "stocktaking", until))
		layout = otherLayout(layout)
		d.switchAll(t, layout)
		info, err := group.Info(t.Context())
		if err != nil || info.Paused != "stocktaking" || !info.PausedUntil.Equal(until.Truncate(time.Microsecond)) {
			t.Errorf("a pause until %v has become %q until %v, %v", until, info.Paused, info.PausedUntil, err)
		}
	}
}

// stoppedSwitch is a switch by another store that waits in the middle of its copy. Event 1 is finished, event 2 was
// leased, and the others wait for a retry.
type stoppedSwitch struct {
	*database
	clock    *storetest.Clock
	operator *database
	leased   *rheo.Delivery
	finish   func() error
}

const switchedEvents = 5100 // so many that a ledger needs waiting rows

func stopSwitch(t *testing.T, from pgstore.Layout) *stoppedSwitch {
	t.Helper()
	ctx := t.Context()
	s := &stoppedSwitch{clock: storetest.NewClock()}
	s.database = newDatabase(t, pgstore.Options{Clock: s.clock})
	s.operator = openDatabase(t, s.url+"&application_name=operator", pgstore.Options{Clock: s.clock}, nil)
	s.switchAll(t, from)
	failOn(t, errorOf(s.createStream(t, "orders", 1, "g").Append(ctx, numberedEvents(switchedEvents)...)))
	deliveries := s.mustFetch(t, "orders", "g", switchedEvents)
	failOn(t, s.acknowledge(ctx, deliveries[0]))
	s.leased = deliveries[1]
	r := store.SettleRequest{Stream: "orders", Group: "g"}
	for i, d := range deliveries[2:] {
		r.Settlements = append(r.Settlements, store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: time.Hour, Reason: fmt.Sprint(i)})
	}
	failOn(t, joinErrors(s.store.Settle(ctx, r)))

	target := map[pgstore.Layout]string{pgstore.Rows: "rheo_waiting", pgstore.Ledgers: "rheo_queued"}[from]
	runSQL(t, s.url, `CREATE FUNCTION stop() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END $$;
		CREATE TRIGGER stop AFTER INSERT ON `+target+` WHEN (current_setting('application_name') = 'operator') EXECUTE FUNCTION stop()`)
	gate := begin(t, s.pool)
	t.Cleanup(func() { _ = gate.Rollback(context.WithoutCancel(ctx)) })
	failOn(t, errorOf(gate.Exec(ctx, "SELECT pg_advisory_xact_lock(1)")))
	result := make(chan error, 1)
	go func() { result <- errorOf(s.operator.store.Switch(ctx, otherLayout(from))) }()
	await.Until(t, "the switch copies", func() bool {
		return len(result) > 0 || s.queryNumber(t, "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'") > 0
	})
	if len(result) > 0 {
		t.Fatalf("the switch has not stopped: %v", <-result)
	}
	s.finish = func() error {
		commit(t, gate)
		return <-result
	}
	return s
}

func TestNoCallWaitsForTheCopyOfASwitch(t *testing.T) {
	t.Parallel()
	inEachLayout(t, func(t *testing.T, from pgstore.Layout) {
		t.Helper()
		s := stopSwitch(t, from)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		orders := s.Stream("orders")
		checkError(t, "a renewal", s.renew(ctx, time.Minute, s.leased), rheo.ErrStaleLease)
		checkError(t, "a retry", s.settle(ctx, store.Settlement{Outcome: store.Retry, InTx: true}, s.leased), rheo.ErrStaleLease)
		if got, err := s.fetch(ctx, "orders", "g", 1, time.Minute); err != nil || len(got) > 0 {
			t.Errorf("a fetch gets %d events, %v", len(got), err)
		}
		failOn(t, errorOf(orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{MaxAttempts: 9})))
		replay := store.RepairRequest{Stream: "orders", Group: "g", Action: store.Replay, Ranges: map[int][]store.Range{0: {{From: 1, To: 1}}}}
		failOn(t, errorOf(s.store.Repair(ctx, replay)))
		failOn(t, s.finish())

		info, err := orders.Group("g").Info(ctx)
		if err != nil || info.Unfinished != switchedEvents || info.Paused != "" {
			t.Errorf("%d events are unfinished, want all with the replayed one; the pause is %q, %v", info.Unfinished, info.Paused, err)
		}
		if due, err := s.fetch(ctx, "orders", "g", 10, time.Minute); err != nil || len(due) != 2 {
			t.Errorf("%d events are due, %v; want the replayed and the released one", len(due), err)
		}
	})
}

// A closed store neither renews nor ends the pause, like a process that is frozen or killed.
func TestGroupGoesOnWithoutItsSwitch(t *testing.T) {
	t.Parallel()
	inEachLayout(t, func(t *testing.T, from pgstore.Layout) {
		t.Helper()
		s := stopSwitch(t, from)
		failOn(t, s.operator.store.Close())
		s.clock.Advance(10 * time.Second)
		again := s.mustFetch(t, "orders", "g", 1)[0]
		checkError(t, "the switch", s.finish(), rheo.ErrClosed)
		failOn(t, s.acknowledge(t.Context(), again))
	})
}
