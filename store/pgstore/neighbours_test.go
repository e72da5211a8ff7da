package pgstore_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storetest"
)

// These tests check that another store, or a stuck transaction, does not hold up its neighbours.

func TestStoreNotifiesItsOwnChannel(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	d := newDatabase(t, pgstore.Options{})
	listener, err := pgx.Connect(ctx, d.url)
	failOn(t, err)
	defer func() { _ = listener.Close(ctx) }()
	own := queryValue[string](t, d.pool, "SELECT 'rheo_' || 'rheo_pending'::regclass::oid")
	failOn(t, errorOf(listener.Exec(ctx, "LISTEN "+own)))
	orders := d.createStream(t, "orders", 1)
	d.commitEvents(t, orders, rheo.Event{})
	failOn(t, errorOf(orders.Append(ctx, rheo.Event{})))
	for missing := map[string]bool{"p": true, "n": true}; len(missing) > 0; {
		n, err := listener.WaitForNotification(ctx)
		failOn(t, err)
		kind, _, _ := strings.Cut(n.Payload, ":")
		delete(missing, kind)
	}
}

func TestListenerFollowsRecreatedTables(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	d := newDatabase(t, pgstore.Options{Prefix: "events.rheo_"})
	hints, stop := d.store.Notify("orders")
	defer stop()
	waitForHint(t, "the start of listening", hints)
	oldChannel := queryValue[string](t, d.pool, "SELECT 'rheo_' || 'events.rheo_pending'::regclass::oid")
	runSQL(t, d.url, "DROP SCHEMA events CASCADE")
	failOn(t, d.store.EnsureSchema(t.Context()))
	failOn(t, errorOf(d.createStream(t, "orders", 1).Append(t.Context(), rheo.Event{})))
	await.Until(t, "it listens on the new channel", func() bool {
		runSQL(t, d.url, "NOTIFY "+oldChannel) // ends the listener's wait early
		return queryValue[bool](t, d.pool, `SELECT count(*) > 0 FROM pg_stat_activity
			WHERE query LIKE '%LISTEN "rheo_' || 'events.rheo_pending'::regclass::oid || '"'`)
	})
}

func TestMigrationDoesNotWaitForAnotherSchema(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	tier.Ordinary(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	url := testservers.Postgres(t).Database(t)
	runSQL(t, url, "CREATE SCHEMA acme; CREATE SCHEMA globex; CREATE TABLE acme.rheo_migrations (version integer)")
	pool := newPool(t, url, useSearchPath("globex"))
	blocker := begin(t, pool)
	failOn(t, errorOf(blocker.Exec(ctx, "LOCK acme.rheo_migrations IN SHARE MODE")))
	blocked := newStore(t, newPool(t, url, useSearchPath("acme")), pgstore.Options{})
	result := make(chan error, 1)
	go func() { result <- blocked.EnsureSchema(ctx) }()

	await.Until(t, "the first store has the lock of its schema", func() bool {
		return queryValue[bool](t, pool, `SELECT count(*) > 0 FROM pg_locks l JOIN pg_database d ON d.oid = l.database
			WHERE d.datname = current_database() AND l.locktype = 'advisory' AND l.mode = 'ExclusiveLock'
			  AND int8send(l.classid::bigint << 32 | l.objid::bigint) = substr(sha256('rheo schema acme.rheo_'), 1, 8)`)
	})
	failOn(t, newStore(t, pool, pgstore.Options{}).EnsureSchema(ctx))
	commit(t, blocker)
	failOn(t, <-result)
}

func TestUnchangedStartWaitsForNoLock(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	d.createStream(t, "orders", 1, "g")
	impatient := openDatabase(t, d.url, pgstore.Options{}, refuseLockWaits)
	repair := begin(t, d.pool)
	defer func() { _ = repair.Rollback(t.Context()) }()
	failOn(t, errorOf(repair.Exec(t.Context(), `UPDATE rheo_streams SET config = config; UPDATE rheo_groups SET config = config;
		SELECT FROM rheo_partitions, rheo_ledgers, rheo_cursors FOR UPDATE`)))
	impatient.createStream(t, "orders", 1, "g")
}

func refuseLockWaits(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["lock_timeout"] = "5s" }

func TestSettlementLeavesOutLockedLeases(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ctx := t.Context()
	clock := storetest.NewClock()
	d := openDatabase(t, migrated.Database(t), pgstore.Options{Clock: clock}, refuseLockWaits)
	failOn(t, errorOf(d.createStream(t, "orders", 1, "g").Append(ctx, numberedEvents(3)...)))
	leased := d.mustFetch(t, "orders", "g", 3)
	stuck := begin(t, d.pool)
	bound, err := pgstore.PgxTx(stuck).Bind(d.store)
	failOn(t, err)
	r := store.SettleRequest{Stream: "orders", Group: "g", Settlements: []store.Settlement{{Lease: leased[0].Lease, Outcome: store.Acknowledge}}}
	failOn(t, joinErrors(bound.Settle(ctx, r)))
	failOn(t, errorOf(stuck.Exec(ctx, "SET CONSTRAINTS ALL IMMEDIATE")))

	failOn(t, d.renew(ctx, time.Minute, leased...))
	r.Settlements = []store.Settlement{
		{Lease: leased[0].Lease, Outcome: store.Reject, InTx: true},
		{Lease: leased[1].Lease, Outcome: store.Acknowledge, After: 1},
		{Lease: leased[2].Lease, Outcome: store.Retry},
	}
	results, err := d.store.Settle(ctx, r)
	failOn(t, err)
	checkError(t, "the locked lease", results[0], rheo.ErrStaleLease, "open transaction")
	checkError(t, "the event that must follow it", results[1], store.ErrEarlierOpen)
	failOn(t, results[2])

	clock.Advance(time.Hour)
	failOn(t, d.acknowledge(ctx, d.mustFetch(t, "orders", "g", 2)...))
	failOn(t, stuck.Rollback(ctx))
	d.mustFetch(t, "orders", "g", 1)
}
