package pgstore_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storetest"
)

// The server has planned each function while the tables were empty, and has statistics of that time. Then thousands of events wait behind one
// key, and as many for a retry. Healthy events must cost the same rows as with a few.
func TestWaitingEventsCostOthersNoRows(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ctx := t.Context()
	url := testservers.Postgres(t).Database(t)
	clock := storetest.NewClock() // the time decides which fetches also call raise_marks
	d := openDatabase(t, url, pgstore.Options{WithoutNotify: true, Clock: clock}, func(c *pgxpool.Config) { c.MaxConns = 1 })
	orders := d.createStream(t, "orders", 1)
	failOn(t, errorOf(orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingKey})))
	for _, table := range []string{"rheo_events", "rheo_cursors", "rheo_in_flight", "rheo_renewals", "rheo_queued", "rheo_queues"} {
		runSQL(t, url, fmt.Sprintf("ALTER TABLE %[1]s SET (autovacuum_enabled = false); ANALYZE %[1]s", table))
	}
	keys := 0
	appendKeys := func(n int, fixed string) {
		events := make([]rheo.Event, n)
		for i := range events {
			keys++
			events[i].Key = fixed
			if fixed == "" {
				events[i].Key = fmt.Sprint(keys)
			}
		}
		failOn(t, errorOf(orders.Append(ctx, events...)))
	}
	countRows := func() int64 {
		failOn(t, errorOf(d.pool.Exec(ctx, "SELECT pg_stat_force_next_flush()")))
		return d.queryNumber(t, "SELECT sum(seq_tup_read + idx_tup_fetch) FROM pg_stat_user_tables")
	}
	measureWith := func(waiting int) int64 {
		appendKeys(waiting, "busy")
		appendKeys(waiting, "")
		failOn(t, d.settle(ctx, store.Settlement{Outcome: store.Retry, Delay: time.Hour}, d.mustFetch(t, "orders", "g", waiting)...))
		appendKeys(20, "")
		before := countRows()
		for range 2 {
			clock.Advance(time.Millisecond)
			deliveries := d.mustFetch(t, "orders", "g", 10)
			failOn(t, d.renew(ctx, time.Minute, deliveries...))
			failOn(t, d.settle(ctx, store.Settlement{Outcome: store.Retry, Delay: time.Hour}, deliveries[0]))
			failOn(t, d.acknowledge(ctx, deliveries[1:]...))
		}
		return countRows() - before
	}

	appendKeys(1, "busy")
	failOn(t, errorOf(d.fetch(ctx, "orders", "g", 1, time.Hour)))
	few := measureWith(100)
	many := measureWith(4000)
	if few == 0 || many > few+few/10 {
		t.Errorf("20 events cost %d rows beside 200 that wait, and %d beside 8,200", few, many)
	}
}

// See pool_sticky.go for the reason.
func TestFetchesStayOnOneConnection(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	failOn(t, errorOf(d.createStream(t, "orders", 1, "g").Append(t.Context(), numberedEvents(200)...)))
	isKept := false
	for fetches := 0; !isKept && fetches < 200; fetches++ { // on a slow machine, the connection may be back before the test looks
		d.mustFetch(t, "orders", "g", 1)
		isKept = d.pool.Stat().AcquiredConns() == 1
	}
	if !isKept {
		t.Error("no fetch has kept its connection")
	}
	await.Until(t, "the connection is back in the pool", func() bool { return d.pool.Stat().AcquiredConns() == 0 })
}

func TestLimitedKeyDoesNotReadItsQueue(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	options := pgstore.Options{WithoutNotify: true, Clock: storetest.NewClock()}
	d := openDatabase(t, migrated.Database(t), options, func(c *pgxpool.Config) { c.MaxConns = 1 })
	orders := d.createStream(t, "orders", 1)
	failOn(t, errorOf(orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{MaxPerKey: 1})))
	failOn(t, errorOf(orders.Append(ctx, slices.Repeat([]rheo.Event{{Key: "alice"}}, 1000)...)))
	handleAndCount := func() int64 {
		deliveries, err := d.fetch(ctx, "orders", "g", 1000, time.Minute)
		failOn(t, err)
		failOn(t, d.acknowledge(ctx, deliveries...))
		failOn(t, errorOf(d.pool.Exec(ctx, "SELECT pg_stat_force_next_flush()")))
		return d.queryNumber(t, "SELECT sum(idx_tup_read) FROM pg_stat_user_indexes")
	}
	before := handleAndCount()
	cost := handleAndCount() - before
	if cost == 0 || cost > 100 {
		t.Errorf("an event costs %d index entries in a backlog of 1,000", cost)
	}
}
