package pgstore_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// commitEvents appends the events in a transaction of their own.
func (d *database) commitEvents(t *testing.T, stream *rheo.Stream, events ...rheo.Event) {
	t.Helper()
	err := pgx.BeginFunc(t.Context(), d.pool, func(tx pgx.Tx) error { return stream.AppendTx(t.Context(), pgstore.PgxTx(tx), events...) })
	if err != nil {
		t.Fatal(err)
	}
}

func queryValue[T any](t *testing.T, q interface {
	QueryRow(context.Context, string, ...any) pgx.Row
}, statement string, arguments ...any,
) (value T) {
	t.Helper()
	if err := q.QueryRow(t.Context(), statement, arguments...).Scan(&value); err != nil {
		t.Fatal(err)
	}
	return value
}

// addPending is much faster than AppendTx.
func (d *database) addPending(t *testing.T, stream string, n int) {
	t.Helper()
	runSQL(t, d.url, fmt.Sprintf(`INSERT INTO rheo_pending (stream_id, ts, partition, id, key, type, payload, new_id)
		SELECT s.id, now(), 0, pg_current_xact_id() || lpad(n::text, 20, '0'), '', '', '1', true
		FROM rheo_streams s, generate_series(1, %d) n WHERE s.name = '%s'`, n, stream))
}

// cost is what the server has read for one event.
type cost struct{ pages, rows float64 }

// measureStep moves 200 events of the stream, and looks for more.
func (d *database) measureStep(t *testing.T, stream string) cost {
	t.Helper()
	const events = 200
	const countRows = `SELECT sum(pg_stat_get_xact_tuples_returned(oid))::float8 FROM pg_class WHERE starts_with(relname, 'rheo_')`
	const step = `EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) SELECT rheo_move_events(id, true, %d, 1000000), rheo_has_pending(id)
		FROM rheo_streams WHERE name = '%s'`
	tx := begin(t, d.pool)
	before := queryValue[float64](t, tx, countRows)
	plan := queryValue[[]struct {
		Plan struct {
			Hit  float64 `json:"Shared Hit Blocks"`
			Read float64 `json:"Shared Read Blocks"`
		}
	}](t, tx, fmt.Sprintf(step, events, stream))[0].Plan
	rows := queryValue[float64](t, tx, countRows) - before
	commit(t, tx)
	return cost{(plan.Hit + plan.Read) / events, rows / events}
}

// newDatabaseForMarks is for tests that need the low-water mark of the moved table to rise. In copies of the template,
// the pending table has the same OID, so raise_moved would mistake other tests' transactions for late commits.
func newDatabaseForMarks(t *testing.T, server *testservers.Cluster) *database {
	t.Helper()
	return openDatabase(t, server.Database(t), pgstore.Options{WithoutNotify: true}, nil)
}

// moveBurst moves 2,000 events of the stream "orders" in several steps, and fails if the mark doesn't rise.
func (d *database) moveBurst(t *testing.T) {
	t.Helper()
	const readMark = "SELECT coalesce(max(through), 0) FROM rheo_moved"
	before := d.queryNumber(t, readMark)
	d.addPending(t, "orders", 2000)
	d.ids(t, "orders", 0)
	if d.queryNumber(t, readMark) <= before {
		t.Fatalf("the mark has stayed at %d, so it could not have hidden an event", before)
	}
}

func TestMovingAnEventCostsTheSame(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	d := newDatabaseForMarks(t, testservers.Postgres(t))
	runSQL(t, d.url, "ALTER TABLE rheo_events SET (autovacuum_enabled = false); ALTER TABLE rheo_pending SET (autovacuum_enabled = false)")
	var usual cost
	check := func(what, stream string, backlog int) {
		t.Helper()
		d.addPending(t, stream, backlog)
		d.measureStep(t, stream) // the connection reads the catalog and makes its plans
		got := d.measureStep(t, stream)
		t.Logf("%s: %+v", what, got)
		if usual == (cost{}) {
			usual = got
		}
		if got.pages > 1.5*usual.pages || got.rows > 1.5*usual.rows || got.rows > 5 {
			t.Errorf("%s, an event costs %+v; usually it costs %+v", what, got, usual)
		}
	}
	burst := func(stream *rheo.Stream) {
		t.Helper()
		d.addPending(t, stream.Name(), 10_000)
		if err := errorOf(stream.Info(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	old := d.createStream(t, "old", 1)
	burst(old)
	runSQL(t, d.url, "VACUUM ANALYZE")
	oldest := begin(t, d.pool) // from now on the server can remove no deleted row
	defer commit(t, oldest)
	queryValue[string](t, oldest, "SELECT pg_current_xact_id()::text")
	check("in an old stream", "old", 400)

	young := d.createStream(t, "young", 1)
	if _, err := young.Append(t.Context(), make([]rheo.Event, 2000)...); err != nil {
		t.Fatal(err)
	}
	d.pool.Reset()
	check("in a stream that the statistics do not know", "young", 400)

	burst(young)
	check("after a burst", "young", 400)
	check("in a backlog of 20,000", "old", 20_000)
	check("in a backlog of 200,000", "old", 180_000)
}

// A search for pending events begins after those that were moved. It must not begin after an event that is committed late.
// raise_moved takes a shortcut unless an older transaction is open anywhere in the server, so the test needs its own.
func TestLateCommitIsFound(t *testing.T) {
	t.Parallel()
	d := newDatabaseForMarks(t, testservers.OwnPostgres(t))
	orders := d.createStream(t, "orders", 1)
	checkEnd := func(want ...string) {
		t.Helper()
		ids := d.ids(t, "orders", 0)
		checkIDs(t, "the end of the log", ids[len(ids)-len(want):], want...)
	}
	commitLate := func(late pgx.Tx, id string) {
		t.Helper()
		d.mustAppendTx(t, late, 0, id)
		d.addPending(t, "orders", 2000)
		d.ids(t, "orders", 0)
		commit(t, late)
		failOn(t, errorOf(orders.Append(t.Context(), rheo.Event{ID: "after " + id})))
		checkEnd(id, "after "+id)
	}
	d.moveBurst(t)
	commitLate(begin(t, d.pool), "younger than the mark")

	old := begin(t, d.pool)
	defer func() { _ = old.Rollback(t.Context()) }()
	queryValue[string](t, old, "SELECT pg_current_xact_id()::text")
	d.moveBurst(t)
	commitLate(begin(t, d.pool), "beside an older transaction")
	d.moveBurst(t)
	commitLate(old, "older than the mark")

	runSQL(t, d.url, "SELECT setval('rheo_pending_serial_seq', 1)") // as on a logical replica
	d.commitEvents(t, orders, rheo.Event{ID: "after the move"})
	failOn(t, d.store.KeepAlive(t.Context(), []store.GroupName{{Stream: "orders", Group: "g"}}))
	checkEnd("after the move")
}

// A consumer's first calls make one step each. They neither move a whole backlog nor wait for another process that does.
func TestDeliveryBeginsWithTheFirstStep(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	d.createStream(t, "orders", 1)
	d.addPending(t, "orders", 10*storeparts.MaxMovedEvents)
	if _, err := rheo.New(d.store, nil).Stream("orders").EnsureGroup(t.Context(), "g", nil); err != nil {
		t.Fatal(err)
	}
	d.mustFetch(t, "orders", "g", 1)
	if n := queryValue[int](t, d.pool, "SELECT count(*) FROM rheo_events"); n > 3*storeparts.MaxMovedEvents {
		t.Errorf("%d events were moved before the first delivery", n)
	}
	other := begin(t, d.pool)
	queryValue[string](t, other, "SELECT rheo_move_events(id, true, 10, 1000)::text FROM rheo_streams")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if deliveries, err := d.fetch(ctx, "orders", "g", 5000, patience); err != nil || len(deliveries) == 0 {
		t.Errorf("while another process moves events: fetched %d, %v", len(deliveries), err)
	}
	commit(t, other)
}

func TestAStepMovesFewLargeEvents(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{WithoutNotify: true})
	runSQL(t, d.url, "ALTER TABLE rheo_pending ALTER payload SET STORAGE EXTERNAL") // as if they could not be compressed
	events := make([]rheo.Event, 8)
	for i := range events {
		events[i].Payload = rheo.JSON(strings.Repeat("x", 1_000_000))
	}
	d.commitEvents(t, d.createStream(t, "orders", 1, "g"), events...)
	d.mustFetch(t, "orders", "g", 1)
	if n := queryValue[int](t, d.pool, "SELECT count(*) FROM rheo_events"); n != 5 {
		t.Errorf("a step has moved %d events of 1 MB, want 5", n)
	}
}

// PostgreSQL commits transactions that notify one after the other. So those of a busy stream do not notify, and hints come all the same.
func TestTransactionsOfABusyStreamDoNotNotify(t *testing.T) {
	t.Parallel()
	there := newDatabase(t, pgstore.Options{})
	here := openDatabase(t, there.url, pgstore.Options{}, nil)
	orders := there.createStream(t, "orders", 1)
	here.ids(t, "orders", 0)
	hints, stop := here.store.Notify("orders")
	defer stop()
	waitForHint(t, "the start of listening", hints)
	tx := &notifyCounter{Tx: begin(t, there.pool)}
	await.Until(t, "the stream is busy", func() bool {
		for range 20 {
			if err := orders.AppendTx(t.Context(), pgstore.PgxTx(tx), rheo.Event{}); err != nil {
				t.Fatal(err)
			}
		}
		return tx.silent > 0
	})
	if tx.notifying == 0 {
		t.Error("the first append has not notified")
	}
	commit(t, tx)
	waitForHint(t, "the commit", hints)
}

// notifyCounter counts the appends that notify, and those that do not.
type notifyCounter struct {
	pgx.Tx
	notifying, silent int
}

func (c *notifyCounter) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	if strings.Contains(fmt.Sprint(args...), `"notify"`) {
		c.notifying++
	}
	return c.Tx.Query(ctx, sql, args...)
}

func (c *notifyCounter) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	if !strings.Contains(sql, "pg_notify") {
		c.silent++
	}
	return c.Tx.Exec(ctx, sql, args...)
}

func TestPublicationForAllTables(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, pgstore.Options{})
	const withoutKey = `SELECT coalesce(string_agg(relname, ' '), '') FROM pg_class c
		WHERE relkind = 'r' AND starts_with(relname, 'rheo_') AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary)`
	if tables := queryValue[string](t, d.pool, withoutKey); tables != "" {
		t.Errorf("these tables have no primary key: %s", tables)
	}
	runSQL(t, d.url, "CREATE PUBLICATION everything FOR ALL TABLES")
	d.commitEvents(t, d.createStream(t, "orders", 1, "g"), rheo.Event{})
	d.mustFetch(t, "orders", "g", 1)
}

// The schema was created without a schema in the prefix.
func TestTransactionWithItsOwnSearchPath(t *testing.T) {
	t.Parallel()
	plain := newDatabase(t, pgstore.Options{})
	plain.createStream(t, "orders", 1, "g")
	runSQL(t, plain.url, "CREATE SCHEMA tenant")
	d := openDatabase(t, plain.url, pgstore.Options{Prefix: "public.rheo_"}, useSearchPath("tenant"))
	d.commitEvents(t, d.Stream("orders"), rheo.Event{ID: "1"})
	d.commitEvents(t, d.Stream("orders"), eventsWithIDs("2", "3")...)
	queryValue[string](t, d.pool, "SELECT public.rheo_append('orders', id => '4')")
	deliveries := d.mustFetch(t, "orders", "g", 4)
	tx := begin(t, d.pool)
	bound, err := pgstore.PgxTx(tx).Bind(d.store)
	if err == nil {
		settlements := []store.Settlement{{Lease: deliveries[0].Lease, Outcome: store.Acknowledge}}
		err = joinErrors(bound.Settle(t.Context(), store.SettleRequest{Stream: "orders", Group: "g", Settlements: settlements}))
	}
	if err != nil {
		t.Fatal(err)
	}
	commit(t, tx)
	if n := queryValue[int](t, d.pool, "SELECT sum(lag) FROM public.rheo_lag WHERE in_flight > 0"); n < 3 {
		t.Errorf("the lag is %d", n)
	}
	tx = begin(t, d.pool)
	defer func() { _ = tx.Rollback(t.Context()) }()
	err = plain.Stream("orders").AppendTx(t.Context(), pgstore.PgxTx(tx), rheo.Event{})
	checkError(t, "without the schema in the prefix", err, rheo.ErrRefused, "search_path", `"public.rheo_"`)
}

func useSearchPath(path string) func(*pgxpool.Config) {
	return func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["search_path"] = path }
}
