package pgstore_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestMigrationWaitsAsideForADump(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ctx := t.Context()
	url := testservers.Postgres(t).Database(t)
	applyMigrations(t, url, pgstore.Options{}, 9)
	pool := newPool(t, url+"&application_name=pg_dump", nil)
	dump := begin(t, pool)
	defer func() { _ = dump.Rollback(ctx) }()
	// Migration 10 gets its lock on rheo_pending, and a later one waits.
	if _, err := dump.Exec(ctx, "LOCK TABLE rheo_ledgers IN ACCESS SHARE MODE"); err != nil {
		t.Fatal(err)
	}
	session := fmt.Sprintf("session %d of pg_dump with a lock on rheo_ledgers", dump.Conn().PgConn().PID())
	start := func(ctx context.Context, log *sharedLog) <-chan error {
		s := newStore(t, newPool(t, url, nil), pgstore.Options{Logger: log.logger()})
		result := make(chan error, 1)
		go func() { result <- s.EnsureSchema(ctx) }()
		return result
	}
	var firstLog, secondLog sharedLog
	firstCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	first := start(firstCtx, &firstLog)
	await.Until(t, "the log names the dump", func() bool { return strings.Contains(firstLog.String(), session) })
	second := start(ctx, &secondLog)
	runSQL(t, url, `INSERT INTO rheo_pending (stream_id, ts, partition, id, key, type, payload) VALUES (1, now(), 0, 'a', '', '', 'null');
		UPDATE rheo_ledgers SET version = 1`)
	cancel()
	checkError(t, "a migration that has given up", <-first, context.Canceled, session)

	commit(t, dump)
	if err := <-second; err != nil {
		t.Fatal(err)
	}
	if err := newStore(t, pool, pgstore.Options{}).Ping(ctx); err != nil {
		t.Error(err)
	}
}

// The count of the dead letters can take long. An event trigger notes which tables are locked against writes at its end.
func TestUpgradeCountsDeadLettersWithoutOtherLocks(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	applyMigrations(t, url, pgstore.Options{}, 16)
	runSQL(t, url, `CREATE TABLE locked (name text);
		CREATE FUNCTION note_locks() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
			INSERT INTO locked SELECT c.relname FROM pg_locks l JOIN pg_class c ON c.oid = l.relation, pg_event_trigger_ddl_commands() command
			WHERE command.object_identity = 'public.rheo_kept_key' AND l.pid = pg_backend_pid() AND c.relkind = 'r'
			  AND l.mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock');
		END $$;
		CREATE EVENT TRIGGER note_locks ON ddl_command_end EXECUTE FUNCTION note_locks()`)
	d := openDatabase(t, url, pgstore.Options{}, nil)
	got := queryValue[string](t, d.pool, "SELECT string_agg(DISTINCT name, ' ' ORDER BY name) FROM locked")
	if want := "rheo_kept rheo_rejected rheo_rejected_counts"; got != want {
		t.Errorf("the count has locked %s, want %s", got, want)
	}
}

func TestPayloadIndexStopsNoAppends(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	orders := d.createStream(t, "orders", 1)
	writer := begin(t, d.pool) // the build waits for it
	defer func() { _ = writer.Rollback(ctx) }()
	if _, err := writer.Exec(ctx, "LOCK TABLE rheo_events IN ROW EXCLUSIVE MODE"); err != nil {
		t.Fatal(err)
	}
	start := func(ctx context.Context) <-chan error {
		pool := newPool(t, d.url, func(c *pgxpool.Config) { c.MaxConns = 1 })
		s := newStore(t, pool, pgstore.Options{PayloadIndex: true, Logger: new(sharedLog).logger()})
		result := make(chan error, 1)
		go func() { result <- s.EnsureSchema(ctx) }()
		return result
	}
	const builders = `FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock' AND query LIKE 'CREATE INDEX%'`
	interrupted := start(ctx)
	await.Until(t, "the build waits", func() bool { return queryValue[int](t, d.pool, "SELECT count(*) "+builders) == 1 })
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if _, err := orders.Append(limited, rheo.Event{}); err != nil {
		t.Fatal(err)
	}
	queryValue[bool](t, d.pool, "SELECT pg_cancel_backend(pid) "+builders)
	checkError(t, "an interrupted build", <-interrupted, rheo.ErrUnavailable)
	commit(t, writer)

	const isValid = "SELECT indisvalid FROM pg_index WHERE indexrelid = 'rheo_events_payload'::regclass"
	first, second := start(limited), start(limited)
	if err := errors.Join(<-first, <-second); err != nil || !queryValue[bool](t, d.pool, isValid) {
		t.Errorf("after the next start: %v; want a valid index", err)
	}
}

func TestPayloadIndexMigrationRefusesALargeTable(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	runSQL(t, d.url, `INSERT INTO rheo_events (stream_id, sequence, ts, partition, id, key, type, payload)
		SELECT 1, n, now(), 0, n, '', '', '1' FROM generate_series(1, 10001) n`)
	migration := maps.Collect(pgstore.Migrations(&pgstore.Options{PayloadIndex: true}))["payload_index"]
	_, err := d.pool.Exec(t.Context(), migration)
	checkContains(t, "the error", fmt.Sprint(err), "would stop all appends")
}
