package pgstore_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testservers.Main(m)) }

// newPool opens a pool as a program would. Adjust may change its configuration.
func newPool(tb testing.TB, url string, adjust func(*pgxpool.Config)) *pgxpool.Pool {
	tb.Helper()
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		tb.Fatal(err)
	}
	config.MaxConns = 16
	if adjust != nil {
		adjust(config)
	}
	pool, err := pgxpool.NewWithConfig(tb.Context(), config)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(pool.Close)
	return pool
}

func useSimpleProtocol(c *pgxpool.Config) {
	c.ConnConfig.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol
}

func useNoPreparedStatements(c *pgxpool.Config) {
	c.ConnConfig.DefaultQueryExecMode = pgx.QueryExecModeExec
}

// queryModes has the ways in which a pool can send its statements.
var queryModes = map[string]func(*pgxpool.Config){
	"prepared statements": nil, "simple protocol": useSimpleProtocol, "no prepared statements": useNoPreparedStatements,
}

// prefixes counts the prefixes that tests use in shared databases.
var prefixes atomic.Int64

func newPrefix() string { return fmt.Sprintf("t%d_", prefixes.Add(1)) }

// database is a store with its schema, and a client for it.
type database struct {
	*rheo.Client
	store *pgstore.Store
	pool  *pgxpool.Pool
	url   string
	// directURL leads to the database if url leads to a proxy.
	directURL string
}

// newDatabase creates a database for the test.
func newDatabase(tb testing.TB, o pgstore.Options) *database {
	tb.Helper()
	tier.Ordinary(tb)
	if o.Prefix != "" {
		return openDatabase(tb, testservers.Postgres(tb).Database(tb), o, nil)
	}
	return openDatabase(tb, migrated.Database(tb), o, nil)
}

// migrated has the default schema, which is much cheaper to copy than to create.
var migrated = testservers.PostgresTemplate{Prepare: func(tb testing.TB, url string) {
	tb.Helper()
	d := openDatabase(tb, url, pgstore.Options{}, nil)
	_ = d.store.Close()
	d.pool.Close()
}}

func openDatabase(tb testing.TB, url string, o pgstore.Options, adjust func(*pgxpool.Config)) *database {
	tb.Helper()
	d := &database{url: url, pool: newPool(tb, url, adjust)}
	d.store = newStore(tb, d.pool, o)
	d.Client = rheo.New(d.store, nil)
	if err := d.store.EnsureSchema(tb.Context()); err != nil {
		tb.Fatal(err)
	}
	return d
}

// newStore returns a store that is closed after the test.
func newStore(tb testing.TB, pool *pgxpool.Pool, o pgstore.Options) *pgstore.Store {
	tb.Helper()
	s := pgstore.New(pool, &o)
	tb.Cleanup(func() {
		if err := s.Close(); err != nil {
			tb.Error(err)
		}
	})
	return s
}

// createStream creates a stream with groups.
func (d *database) createStream(tb testing.TB, name string, partitions int, groups ...string) *rheo.Stream {
	tb.Helper()
	stream, err := d.EnsureStream(tb.Context(), name, &rheo.StreamConfig{Partitions: partitions})
	if err != nil {
		tb.Fatal(err)
	}
	for _, group := range groups {
		if _, err := stream.EnsureGroup(tb.Context(), group, &rheo.GroupConfig{Ordering: rheo.OrderingNone}); err != nil {
			tb.Fatal(err)
		}
	}
	return stream
}

// fetch leases events of a group for the given time.
func (d *database) fetch(ctx context.Context, stream, group string, limit int, lease time.Duration) ([]*rheo.Delivery, error) {
	deliveries, _, err := d.store.Fetch(ctx, store.FetchRequest{Stream: stream, Group: group, Consumer: "test", Max: limit, LeaseDuration: lease})
	return deliveries, err
}

// mustFetch fails the test unless it gets exactly n events.
func (d *database) mustFetch(tb testing.TB, stream, group string, n int) []*rheo.Delivery {
	tb.Helper()
	deliveries, err := d.fetch(tb.Context(), stream, group, n, time.Minute)
	if err != nil || len(deliveries) != n {
		tb.Fatalf("fetched %d events, %v; want %d", len(deliveries), err, n)
	}
	return deliveries
}

// settle ends the leases of deliveries, which belong to the same group.
func (d *database) settle(ctx context.Context, template store.Settlement, deliveries ...*rheo.Delivery) error {
	r := store.SettleRequest{Stream: deliveries[0].Stream, Group: deliveries[0].Group}
	for _, delivery := range deliveries {
		template.Lease = delivery.Lease
		r.Settlements = append(r.Settlements, template)
	}
	return joinErrors(d.store.Settle(ctx, r))
}

func (d *database) acknowledge(ctx context.Context, deliveries ...*rheo.Delivery) error {
	return d.settle(ctx, store.Settlement{Outcome: store.Acknowledge}, deliveries...)
}

func (d *database) renew(ctx context.Context, lease time.Duration, deliveries ...*rheo.Delivery) error {
	r := store.RenewRequest{Stream: deliveries[0].Stream, Group: deliveries[0].Group, LeaseDuration: lease}
	for _, delivery := range deliveries {
		r.Leases = append(r.Leases, delivery.Lease)
	}
	return joinErrors(d.store.Renew(ctx, r))
}

// joinErrors returns the errors of a request as one: that of the call, and that of each item.
func joinErrors(items []error, err error) error { return errors.Join(append(items, err)...) }

func (d *database) lag(ctx context.Context, stream, group string) (int64, error) {
	info, err := d.Stream(stream).Group(group).Info(ctx)
	return info.Lag, err
}

// ids returns the IDs of all events in a partition. It fails the test if a sequence is missing.
func (d *database) ids(tb testing.TB, stream string, partition int) []string {
	tb.Helper()
	events, err := d.store.Read(tb.Context(), store.ReadRequest{Stream: stream, Partition: partition, Limit: 1_000_000})
	if err != nil {
		tb.Fatal(err)
	}
	ids := make([]string, len(events))
	for i, e := range events {
		if ids[i] = e.ID; e.Sequence != int64(i+1) {
			tb.Fatalf("event %d has sequence %d", i, e.Sequence)
		}
	}
	return ids
}

func (d *database) queryNumber(t *testing.T, statement string) int64 {
	t.Helper()
	return queryValue[int64](t, d.pool, statement)
}

// handleInTx returns a handler that runs in a transaction of the pool.
func handleInTx[T any](pool *pgxpool.Pool, handle func(context.Context, pgx.Tx, *rheo.Delivery, T) error) rheo.Handler {
	return rheo.HandleJSON(rheo.InTx(pgstore.NewTransactor(pool), handle))
}

// numberedEvents returns n events with a number in their payload.
func numberedEvents(n int) []rheo.Event {
	events := make([]rheo.Event, n)
	for i := range events {
		events[i] = rheo.Event{Type: "numbered", Payload: fmt.Appendf(nil, `{"n":%d}`, i)}
	}
	return events
}

// eventsWithIDs returns an event for each ID.
func eventsWithIDs(ids ...string) []rheo.Event {
	events := make([]rheo.Event, len(ids))
	for i, id := range ids {
		events[i] = rheo.Event{ID: id, Metadata: map[string]string{"n": id}, Payload: []byte(`{"a": [1]}`)}
	}
	return events
}

// checkIDs compares lists of IDs.
func checkIDs(tb testing.TB, what string, got []string, want ...string) {
	tb.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		tb.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// patience is how long tests wait for something that always happens. Only a test that fails needs it, so it is long enough for a
// machine with much other work.
const patience = 5 * time.Minute

// checkError checks the kind of an error, and that its message has the words.
func checkError(t *testing.T, what string, err, kind error, words ...string) {
	t.Helper()
	if !errors.Is(err, kind) {
		t.Errorf("%s: %v, want %v", what, err, kind)
		return
	}
	for _, word := range words {
		if !strings.Contains(err.Error(), word) {
			t.Errorf("%s: %q does not contain %q", what, err, word)
		}
	}
}

func failOn(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}
