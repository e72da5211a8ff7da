package mysqlstore_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/storetest"
)

// patience is how long a test waits for something that always happens.
const patience = 3 * time.Minute

func TestMain(m *testing.M) {
	_ = mysql.SetLogger(&mysql.NopLogger{}) // it would print each connection that a test cuts
	goleak.VerifyTestMain(testservers.Main(m))
}

func noError(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// newDatabase returns the connection string of an empty database.
func newDatabase(tb testing.TB) string {
	tb.Helper()
	tier.Ordinary(tb)
	server := testservers.MySQL(tb)
	return server.DSN(server.CreateDatabase(tb))
}

func openPool(tb testing.TB, dsn string) *sql.DB {
	tb.Helper()
	db, err := sql.Open("mysql", dsn)
	noError(tb, err)
	db.SetMaxOpenConns(32)
	db.SetMaxIdleConns(32)
	tb.Cleanup(func() { _ = db.Close() })
	return db
}

func execSQL(tb testing.TB, db mysqlstore.SQLExecutor, statement string, args ...any) {
	tb.Helper()
	_, err := db.ExecContext(context.WithoutCancel(tb.Context()), statement, args...)
	noError(tb, err)
}

func beginTx(tb testing.TB, db *sql.DB) *sql.Tx {
	tb.Helper()
	tx, err := db.BeginTx(tb.Context(), nil)
	noError(tb, err)
	tb.Cleanup(func() { _ = tx.Rollback() })
	return tx
}

func checkEqual[T comparable](tb testing.TB, what string, got, want T) {
	tb.Helper()
	if got != want {
		tb.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func checkError(tb testing.TB, err, kind error, text string) {
	tb.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		tb.Errorf("got %v, want %q with %q", err, kind, text)
	}
}

func queryValue[T any](tb testing.TB, db *sql.DB, query string) (value T) {
	tb.Helper()
	noError(tb, db.QueryRowContext(tb.Context(), query).Scan(&value))
	return value
}

// sumStatus returns the sum of the counters of the server that a SHOW STATUS selects.
func sumStatus(tb testing.TB, db *sql.DB, show string) (sum int64) {
	tb.Helper()
	rows, err := db.QueryContext(tb.Context(), show)
	noError(tb, err)
	defer rows.Close()
	for rows.Next() {
		var n int64
		noError(tb, rows.Scan(new(string), &n))
		sum += n
	}
	noError(tb, rows.Err())
	return sum
}

// process has a pool and a store of its own, and a stream with two partitions and the group "g".
type process struct {
	tb     testing.TB
	db     *sql.DB
	store  *mysqlstore.Store
	client *rheo.Client
	stream *rheo.Stream
}

func newProcess(tb testing.TB, dsn string, options *mysqlstore.Options) *process {
	tb.Helper()
	p := &process{tb: tb, db: openPool(tb, dsn)}
	p.store = mysqlstore.New(p.db, options)
	tb.Cleanup(func() { noError(tb, p.store.Close()) })
	noError(tb, p.store.EnsureSchema(tb.Context()))
	p.client = rheo.New(p.store, &rheo.Options{MaxPayload: 1 << 30})
	p.useStream("orders", false)
	return p
}

// newProcessWithoutRows returns a process whose leases have no rows, so that transactions lock the ledger.
func newProcessWithoutRows(t *testing.T, dsn string, options *mysqlstore.Options) *process {
	t.Helper()
	p := newProcess(t, dsn, options)
	p.store.FetchWithoutLeaseRows()
	return p
}

// newProxiedProcess returns a process whose clock stands still, behind a proxy.
func newProxiedProcess(t *testing.T, dsn string) (*process, *testservers.Proxy) {
	t.Helper()
	address := testservers.MySQL(t).Address()
	proxy := testservers.NewProxy(t, address)
	return newProcess(t, strings.Replace(dsn, address, proxy.Address(), 1), &mysqlstore.Options{Clock: storetest.NewClock()}), proxy
}

func (p *process) useStream(name string, indexKeys bool) {
	p.tb.Helper()
	var err error
	p.stream, err = p.client.EnsureStream(p.tb.Context(), name, &rheo.StreamConfig{Partitions: 2, IndexKeys: indexKeys})
	noError(p.tb, err)
	_, err = p.stream.EnsureGroup(p.tb.Context(), "g", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	noError(p.tb, err)
}

// tryAppend appends one event for each element of partitions, in one call.
func (p *process) tryAppend(ctx context.Context, partitions ...int) ([]rheo.Event, error) {
	events := make([]rheo.Event, len(partitions))
	for i, partition := range partitions {
		events[i] = rheo.Event{Partition: partition, ID: fmt.Sprint(rand.Uint64()), Key: "k", Timestamp: time.Now(), Payload: rheo.JSON(i)}
	}
	stored, _, err := p.store.Append(ctx, store.AppendRequest{Stream: p.stream.Name()}, events)
	return stored, err
}

func (p *process) appendTo(partitions ...int) {
	p.tb.Helper()
	_, err := p.tryAppend(p.tb.Context(), partitions...)
	noError(p.tb, err)
}

func (p *process) tryFetch(n int) ([]store.Lease, error) {
	deliveries, _, err := p.store.Fetch(p.tb.Context(), store.FetchRequest{Stream: p.stream.Name(), Group: "g", Max: n, LeaseDuration: time.Hour})
	leases := make([]store.Lease, len(deliveries))
	for i, d := range deliveries {
		leases[i] = d.Lease
	}
	return leases, err
}

// fetchLeases fetches exactly n events.
func (p *process) fetchLeases(n int) []store.Lease {
	p.tb.Helper()
	leases, err := p.tryFetch(n)
	if err != nil || len(leases) != n {
		p.tb.Fatalf("fetched %d events, want %d: %v", len(leases), n, err)
	}
	return leases
}

func (p *process) settleIn(s rheo.Store, outcome store.Outcome, leases []store.Lease) error {
	r := store.SettleRequest{Stream: p.stream.Name(), Group: "g"}
	for _, lease := range leases {
		r.Settlements = append(r.Settlements, store.Settlement{Lease: lease, Outcome: outcome, Reason: "zu spät"})
	}
	results, err := s.Settle(p.tb.Context(), r)
	return errors.Join(append(results, err)...)
}

func (p *process) ackLeases(leases []store.Lease) {
	p.tb.Helper()
	noError(p.tb, p.settleIn(p.store, store.Acknowledge, leases))
}

func (p *process) readLog() []rheo.Event {
	p.tb.Helper()
	events, err := rheo.Collect(p.stream.Query(p.tb.Context(), rheo.Filter{}, nil))
	noError(p.tb, err)
	return events
}

// waitForStatement waits until the server runs a statement with this text in the database, and returns the whole statement.
func (p *process) waitForStatement(text, except string) (statement string) {
	p.tb.Helper()
	await.Within(p.tb, patience, "the server runs "+text, func() bool {
		statement = queryValue[string](p.tb, p.db, "SELECT COALESCE(MAX(info), '') FROM information_schema.processlist "+
			"WHERE db = DATABASE() AND id <> CONNECTION_ID() AND info LIKE '%"+text+"%'")
		return statement != "" && statement != except
	})
	return statement
}
