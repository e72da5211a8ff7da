package pgstore_test

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

// Each transaction of an upgrade blocks the readers of at most one table, and needs no lock after its first statement.
// The conversion of ledgers has to block several tables at once, and TestMigrationBesideABusyFleet shows that it can.
func TestUpgradeTakesItsLocksFirst(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ctx := t.Context()
	url := testservers.Postgres(t).Database(t)
	runMigrations(t, url, 1, 23)
	pool := newPool(t, url, nil)
	// Only the session of the migration counts, because autovacuum takes locks too.
	const locks = ` FROM pg_locks l JOIN pg_class c ON c.oid = l.relation
		WHERE l.pid = $1 AND c.relkind IN ('r', 'v')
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
				pid := tx.Conn().PgConn().PID()
				before = queryValue[string](t, pool, listLocked, pid)
				_, err := tx.Exec(ctx, part)
				after = queryValue[string](t, pool, listLocked, pid)
				unreadable = queryValue[string](t, pool, listLocked+" AND relkind = 'r' AND mode = 'AccessExclusiveLock'", pid)
				return err
			}))
			blocksSeveral := unreadable != "" && strings.Contains(after, " ")
			if after != before || blocksSeveral && name != "0034_only_rows" {
				t.Errorf("%s first locks %q, and at last %q. It blocks the readers of %q", name, before, after, unreadable)
			}
		}
	}
}

// The groups pause during the migration, but not while a dump is in its way. Then a transaction holds one table, and
// asks for the others when the migration waits for it.
func TestUpgradeBesideTransactions(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ctx := t.Context()
	url := testservers.Postgres(t).Database(t)
	runMigrations(t, url, 1, 23)
	runSQL(t, url, `INSERT INTO rheo_streams (name, partitions, created_at) VALUES ('orders', 1, now());
		INSERT INTO rheo_groups (stream_id, name, created_at, seen_at, config) SELECT id, g.name, now(), now(), g.config::jsonb
		FROM rheo_streams, (VALUES ('a', '{}'), ('b', '{"paused": "audit", "paused_until": 9223372036854775807}')) AS g(name, config)`)
	pool := newPool(t, url, nil)
	checkPauses := func(want string) {
		t.Helper()
		if got := queryValue[string](t, pool, "SELECT string_agg(config ->> 'paused', ', ' ORDER BY name) FROM rheo_groups"); got != want {
			t.Errorf("the pauses are %q, want %q", got, want)
		}
	}
	parts := strings.Split(maps.Collect(pgstore.Migrations(nil))["0024_rows"], "-- Commit here.")
	dump := begin(t, pool)
	defer func() { _ = dump.Rollback(ctx) }()
	failOn(t, errorOf(dump.Exec(ctx, "TABLE rheo_ledgers")))
	checkContains(t, "the error", fmt.Sprint(errorOf(pool.Exec(ctx, parts[0]))), "a long transaction")
	commit(t, dump)
	checkPauses("audit")
	for _, part := range parts[:len(parts)-1] {
		failOn(t, errorOf(pool.Exec(ctx, part+part))) // each is idempotent
	}
	checkPauses("the schema is being migrated, audit")

	writer := begin(t, pool)
	defer func() { _ = writer.Rollback(ctx) }()
	failOn(t, errorOf(writer.Exec(ctx, "LOCK rheo_kept IN ROW EXCLUSIVE MODE")))
	result := make(chan error, 1)
	go func() {
		_, err := pool.Exec(ctx, parts[len(parts)-1])
		for strings.Contains(fmt.Sprint(err), "SQLSTATE 55P03") {
			_, err = pool.Exec(ctx, parts[len(parts)-1])
		}
		result <- err
	}()
	await.Until(t, "the upgrade waits", func() bool {
		return queryValue[bool](t, pool, "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'relation')")
	})
	failOn(t, errorOf(writer.Exec(t.Context(), "LOCK rheo_events, rheo_ledgers, rheo_groups IN ROW EXCLUSIVE MODE")))
	commit(t, writer)
	failOn(t, <-result)
	checkPauses("audit")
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
	await.Until(t, "autovacuum works", func() bool {
		return queryValue[bool](t, pool, "SELECT EXISTS (SELECT FROM pg_stat_progress_vacuum WHERE relid = 'rheo_events'::regclass)")
	})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	failOn(t, newStore(t, pool, pgstore.Options{}).EnsureSchema(ctx))
}
