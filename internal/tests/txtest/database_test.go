package txtest_test

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
)

// database has a store, and a table for effects.
type database struct {
	*rheo.Client
	*dialect
	url     string
	db      *sql.DB
	pool    *pgxpool.Pool // nil for MySQL
	logs    *bytes.Buffer // of its consumers
	streams atomic.Int64
}

func newDatabase(tb testing.TB) *database {
	tb.Helper()
	url := testservers.Postgres(tb).Database(tb)
	config, err := pgxpool.ParseConfig(url)
	must(tb, err)
	config.MaxConns = 16
	pool, err := pgxpool.NewWithConfig(tb.Context(), config)
	must(tb, err)
	tb.Cleanup(pool.Close)
	d := &database{dialect: postgresDialect, url: url, db: drivers[0].openForTest(tb, url), pool: pool}
	d.useStore(tb, pgstore.New(pool, nil))
	return d
}

func newMySQLDatabase(tb testing.TB) *database {
	tb.Helper()
	server := testservers.MySQL(tb)
	d := &database{dialect: mysqlDialect, url: server.DSN(server.CreateDatabase(tb))}
	d.db = d.drivers[0].openForTest(tb, d.url)
	d.useStore(tb, mysqlstore.New(d.db, nil))
	return d
}

// useStore creates the tables and the client.
func (d *database) useStore(tb testing.TB, s schemaStore) {
	tb.Helper()
	tb.Cleanup(func() { must(tb, s.Close()) })
	must(tb, s.EnsureSchema(tb.Context()))
	_, err := d.db.ExecContext(tb.Context(), "CREATE TABLE effects (test varchar(200), id varchar(200), PRIMARY KEY (test, id))")
	must(tb, err)
	d.logs = new(bytes.Buffer)
	d.Client = rheo.New(s, &rheo.Options{Logger: slog.New(slog.NewTextHandler(d.logs, nil))})
}

// newGroup creates a stream with a group whose events are retried soon.
func (d *database) newGroup(tb testing.TB) (*rheo.Stream, *rheo.Group) {
	tb.Helper()
	stream, err := d.EnsureStream(tb.Context(), fmt.Sprint("orders", d.streams.Add(1)), &rheo.StreamConfig{Partitions: 2})
	must(tb, err)
	retrySoon := &rheo.GroupConfig{Ordering: rheo.OrderingNone, MinRetryDelay: time.Millisecond, MaxRetryDelay: 20 * time.Millisecond}
	group, err := stream.EnsureGroup(tb.Context(), "billing", retrySoon)
	must(tb, err)
	return stream, group
}

// countEffects returns how many effects of the test are in the table.
func (d *database) countEffects(t *testing.T) (n int) {
	t.Helper()
	must(t, d.db.QueryRowContext(t.Context(), d.rebind("SELECT count(*) FROM effects WHERE test = ?"), t.Name()).Scan(&n))
	return n
}

// checkEffects checks that the test has had as many effects as wanted, and has published as many events.
func (d *database) checkEffects(t *testing.T, published *rheo.Stream, want int) {
	t.Helper()
	if effects, events := d.countEffects(t), len(readIDs(t, published)); effects != want || events != want {
		t.Errorf("%d effects and %d events, want %d", effects, events, want)
	}
}

// readIDs returns the IDs of all events in a stream, by partition.
func readIDs(t *testing.T, s *rheo.Stream) []string {
	t.Helper()
	events, err := rheo.Collect(s.Query(t.Context(), rheo.Filter{}, nil))
	must(t, err)
	ids := make([]string, len(events))
	for i := range events {
		ids[i] = events[i].ID
	}
	return ids
}

// consume runs a consumer until its group has finished all events.
func consume(t *testing.T, group *rheo.Group, handler rheo.Handler) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- rheo.NewConsumer(group, handler, nil).Run(ctx) }()
	await.Until(t, "all events are finished", func() bool {
		info, err := group.Info(t.Context())
		must(t, err)
		return info.Lag == 0
	})
	stop()
	must(t, <-ended)
}

type schemaStore interface {
	rheo.Store
	EnsureSchema(ctx context.Context) error
	Close() error
}
