package pgstore_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// A deferred trigger erases the first event at the commit of the leases, so before the fetch reads their events.
func TestFirstEventIsErasedDuringFetch(t *testing.T) {
	t.Parallel()
	e := newEffects(t, 10)
	_, err := e.pool.Exec(t.Context(), `
		CREATE FUNCTION erase_first() RETURNS trigger LANGUAGE plpgsql AS $$
		BEGIN UPDATE rheo_events SET payload = NULL WHERE sequence = 1; RETURN NULL; END $$;
		CREATE CONSTRAINT TRIGGER erase_first AFTER INSERT ON rheo_in_flight INITIALLY DEFERRED
		FOR EACH ROW WHEN (NEW.sequence = 1) EXECUTE FUNCTION erase_first()`)
	failOn(t, err)
	rest, report, err := e.store.Fetch(t.Context(), store.FetchRequest{Stream: "orders", Group: "g", Max: 10, LeaseDuration: time.Hour})
	if err != nil || report.Skipped == 0 {
		t.Errorf("the fetch does not ask for another one: %+v, %v", report, err)
	}
	if len(rest) != 9 {
		t.Fatalf("the fetch has %d events, want the other 9", len(rest))
	}
	again, err := e.fetch(t.Context(), "orders", "g", 10, time.Hour)
	failOn(t, err)
	failOn(t, e.acknowledge(t.Context(), rest...))
	lag, err := e.lag(t.Context(), "orders", "g")
	if err != nil || len(again) > 0 || lag > 0 {
		t.Errorf("%d events have come again, and %d are unfinished: %v", len(again), lag, err)
	}
}

// A view imitates large payloads: each read of one takes 5 ms, and the server cancels a statement that reads more
// than 120. The filter selects each 50th event.
func TestSlowFilterGetsPastTimeout(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	d := newDatabase(t, pgstore.Options{})
	orders := d.createStream(t, "orders", 1)
	filter := rheo.Filter{Where: []rheo.Condition{{Field: "payload.n", Op: "=", Value: 0}}}
	failOn(t, errorOf(orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{Filter: filter})))
	events := make([]rheo.Event, 125)
	for i := range events {
		events[i].Payload = rheo.JSON(map[string]int{"n": i % 50})
	}
	failOn(t, errorOf(orders.Append(ctx, events...)))
	runSQL(t, d.url, `CREATE FUNCTION read_slowly(sequence bigint, payload jsonb) RETURNS jsonb LANGUAGE plpgsql STABLE AS $$
			DECLARE first text := coalesce(nullif(current_setting('test.first', true), ''), sequence::text);
			BEGIN
				PERFORM set_config('test.first', first, true), pg_sleep(0.005);
				IF sequence - first::bigint >= 120 THEN RAISE query_canceled; END IF;
				RETURN payload;
			END $$;
			ALTER TABLE rheo_events RENAME TO stored;
			CREATE VIEW rheo_events AS
			SELECT stream_id, sequence, ts, partition, id, key, type, metadata, read_slowly(sequence, payload) AS payload FROM stored`)
	var got []int64
	for fetches := 0; len(got) < 3 && fetches < len(events); fetches++ {
		deliveries, err := d.fetch(ctx, "orders", "g", 4, time.Hour)
		failOn(t, err)
		for _, delivery := range deliveries {
			got = append(got, delivery.Sequence)
		}
	}
	if !slices.Equal(got, []int64{1, 51, 101}) {
		t.Errorf("the group has got %v", got)
	}
}

// The mark at which searches of leases begin passes a renewed lease. The lease must still count everywhere.
func TestRenewedLeaseBelowTheFloor(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	orders := d.createStream(t, "orders", 1)
	failOn(t, errorOf(orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingKey})))
	fetchNothing := func() {
		t.Helper()
		deliveries, err := d.fetch(ctx, "orders", "g", 10, time.Hour)
		if err != nil || len(deliveries) > 0 {
			t.Fatalf("a fetch has returned %d events of busy keys, %v", len(deliveries), err)
		}
	}
	for i, key := range []string{"renewed now", "renewed before the upgrade"} {
		failOn(t, errorOf(orders.Append(ctx, rheo.Event{Key: key})))
		deliveries, err := d.fetch(ctx, "orders", "g", 1, time.Microsecond)
		failOn(t, err)
		failOn(t, d.renew(ctx, time.Hour, deliveries...))
		runSQL(t, d.url, "UPDATE rheo_renewals SET lane = NULL WHERE sequence > 1")
		fetchNothing() // it sweeps
		failOn(t, errorOf(orders.Append(ctx, rheo.Event{Key: key})))
		fetchNothing()
		got := queryValue[[]int](t, d.pool, `SELECT ARRAY[
			(SELECT count(*) FROM rheo_in_flight, rheo_cursors WHERE (expires >= expiry_floor) IS NOT TRUE),
			(SELECT count(*) FROM rheo_leases WHERE state = 'in flight'), (SELECT in_flight FROM rheo_lag)]`)
		if !slices.Equal(got, []int{1, i + 1, i + 1}) {
			t.Errorf("%s: the leases below the floor, in rheo_leases and in rheo_lag are %v", key, got)
		}
	}
}

// Ten keys have 200 deferred events each. More and more of them are due.
func TestReadyOfDeferredBacklogs(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	events := make([]rheo.Event, 2000)
	for i := range events {
		events[i].Key = fmt.Sprint(i % 10)
	}
	failOn(t, errorOf(d.createStream(t, "orders", 1, "g").Append(ctx, events...)))
	r := store.SettleRequest{Stream: "orders", Group: "g"}
	for i, delivery := range slices.Concat(d.mustFetch(t, "orders", "g", 1000), d.mustFetch(t, "orders", "g", 1000)) {
		r.Settlements = append(r.Settlements, store.Settlement{Lease: delivery.Lease, Outcome: store.Release, Delay: time.Duration(i+1) * time.Hour})
	}
	failOn(t, joinErrors(d.store.Settle(ctx, r)))
	for _, due := range []int64{0, 300, 1000, 1700, 2000} {
		ready := d.queryNumber(t, fmt.Sprintf(
			"SELECT ready FROM rheo_groups g, rheo_count_open(g.id, 0, g.config, rheo_store_time(NULL) + %d)", due*time.Hour.Microseconds()))
		if ready < due*9/10 || ready > due*11/10 {
			t.Errorf("%d events are due, but %d count as ready", due, ready)
		}
	}
}
