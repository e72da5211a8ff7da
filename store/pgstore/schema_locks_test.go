package pgstore_test

import (
	"context"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/testservers"
	"github.com/rheo-go/rheo/store/pgstore"
)

// Each transaction of an upgrade blocks the readers of at most one table, and needs no lock after its first statement.
func TestUpgradeTakesItsLocksFirst(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	url := testservers.Postgres(t).Database(t)
	runMigrations(t, url, 1, 23)
	pool := newPool(t, url, nil)
	const locks = ` FROM pg_locks l JOIN pg_class c ON c.oid = l.relation
		WHERE l.database = (SELECT oid FROM pg_database WHERE datname = current_database()) AND c.relkind IN ('r', 'v')
		  AND l.mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')`
	const listLocked = "SELECT coalesce(string_agg(DISTINCT relname, ' '), '')" + locks // another session sees no new tables
	for name, sql := range pgstore.Migrations(nil) {
		if name < "0024" {
			continue
		}
		for part := range strings.SplitSeq(sql, "-- Commit here.") {
			first, _, hasLocks := strings.Cut(part, "END $lock$;")
			var before, after, unreadable string
			failOn(t, pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
				if hasLocks {
					_, block, _ := strings.Cut(first, "DO $lock$")
					failOn(t, errorOf(tx.Exec(ctx, "DO $lock$"+block+"END $lock$")))
				}
				before = queryValue[string](t, pool, listLocked)
				_, err := tx.Exec(ctx, part)
				after = queryValue[string](t, pool, listLocked)
				unreadable = queryValue[string](t, pool, listLocked+" AND relkind = 'r' AND mode = 'AccessExclusiveLock'")
				return err
			}))
			if after != before || unreadable != "" && strings.Contains(after, " ") {
				t.Errorf("%s first locks %q, and at last %q. It blocks the readers of %q", name, before, after, unreadable)
			}
		}
	}
}

// A transaction holds one table, and asks for the others when the upgrade waits for it.
func TestUpgradeGivesWayToAnotherLockOrder(t *testing.T) {
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	runMigrations(t, url, 1, 23)
	pool := newPool(t, url, nil)
	writer := begin(t, pool)
	defer func() { _ = writer.Rollback(t.Context()) }()
	failOn(t, errorOf(writer.Exec(t.Context(), "SET LOCAL deadlock_timeout = '1h'; LOCK rheo_kept IN ROW EXCLUSIVE MODE")))
	s := newStore(t, pool, pgstore.Options{Logger: new(sharedLog).logger()})
	result := make(chan error, 1)
	go func() { result <- s.EnsureSchema(t.Context()) }()
	waitUntil(t, "the upgrade has freed its locks for another round", func() bool {
		return queryValue[bool](t, pool, "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep')")
	})
	failOn(t, errorOf(writer.Exec(t.Context(), "LOCK rheo_events, rheo_ledgers, rheo_groups IN ROW EXCLUSIVE MODE")))
	commit(t, writer)
	failOn(t, <-result)
}

// This vacuum would take longer than the patience of the test.
func TestUpgradeMakesAutovacuumYield(t *testing.T) {
	t.Parallel()
	url := testservers.OwnPostgres(t, "autovacuum_naptime=1").URL("postgres")
	runMigrations(t, url, 1, 23)
	runSQL(t, url, `ALTER TABLE rheo_events SET (autovacuum_vacuum_cost_delay = 100, autovacuum_vacuum_cost_limit = 1, fillfactor = 10);
		INSERT INTO rheo_events (stream_id, sequence, ts, partition, id, key, type, payload)
		SELECT 1, n, now(), 0, n, '', '', to_jsonb(repeat('x', 500)) FROM generate_series(1, 4000) n`)
	pool := newPool(t, url, nil)
	waitUntil(t, "autovacuum works", func() bool {
		return queryValue[bool](t, pool, "SELECT EXISTS (SELECT FROM pg_stat_progress_vacuum WHERE relid = 'rheo_events'::regclass)")
	})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	failOn(t, newStore(t, pool, pgstore.Options{}).EnsureSchema(ctx))
}
