package jobstest_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

func TestMain(m *testing.M) {
	_ = mysql.SetLogger(new(mysql.NopLogger)) // it would log every connection that a test cuts
	role := os.Getenv(roleVariable)
	if role == "" {
		goleak.VerifyTestMain(testservers.Main(m))
		return
	}
	if err := runProcess(role, os.Getenv(urlVariable)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

type work = func(context.Context, *rheo.Delivery, string) error

var (
	Export = rheo.NewType[string]("export")
	Import = rheo.NewType[string]("import")
)

// table has the methods of jobs.Table that don't depend on the transaction type.
type table interface {
	Stream() *rheo.Stream
	Insert(ctx context.Context, event rheo.Event, delay time.Duration) (string, bool, error)
	Cancel(ctx context.Context, id string) (bool, error)
	CancelKey(ctx context.Context, key string) (bool, error)
	Get(ctx context.Context, id string) (jobs.Job, error)
	List(ctx context.Context, status jobs.Status, limit int) ([]jobs.Job, error)
	Run(ctx context.Context, handler rheo.Handler, options *rheo.ConsumerOptions) error
	NewConsumer(handler rheo.Handler, options *rheo.ConsumerOptions) *rheo.Consumer
	RemoveOld(ctx context.Context, age time.Duration) (int64, error)
	Erase(ctx context.Context, filter rheo.Filter) (int64, error)
	EraseKeys(ctx context.Context, keys ...string) (int64, error)
}

// An app is one instance of a service, with its own connections and client.
type app struct {
	table
	db    *sql.DB
	group *rheo.Group
	close func()

	handle       func(*rheo.Type[string], work, rheo.Policy) rheo.TypeHandler
	completeInTx work
	ackInTx      work // acknowledges the event, but leaves the row running
	// inTx calls do in a transaction, with a function that inserts a job there.
	inTx func(ctx context.Context, do func(insert insertFunc) error) error
	// openQueue returns an app for another group, on the same connections.
	openQueue func(ctx context.Context, group *rheo.Group, options *jobs.Options) (*app, error)
}

type insertFunc = func(event rheo.Event, delay time.Duration) (id string, isNew bool, err error)

func newApp[X any](ctx context.Context, db *sql.DB, group *rheo.Group, txs rheo.Transactor[X], options *jobs.Options) (*app, error) {
	t, err := jobs.New(ctx, group, txs, options)
	return &app{
		table: t, db: db, group: group,
		handle: func(jobType *rheo.Type[string], w work, policy rheo.Policy) rheo.TypeHandler {
			return jobs.Handle(t, jobType, w, policy)
		},
		completeInTx: rheo.InTx(txs, func(ctx context.Context, tx X, _ *rheo.Delivery, _ string) error {
			return t.CompleteTx(ctx, tx)
		}),
		ackInTx: func(ctx context.Context, d *rheo.Delivery, _ string) error {
			return txs.Run(ctx, func(X) error { return nil }, d)
		},
		inTx: func(ctx context.Context, do func(insertFunc) error) error {
			return txs.Run(ctx, func(tx X) error {
				return do(func(event rheo.Event, delay time.Duration) (string, bool, error) {
					return t.InsertTx(ctx, tx, event, delay)
				})
			})
		},
		openQueue: func(ctx context.Context, group *rheo.Group, options *jobs.Options) (*app, error) {
			return newApp(ctx, db, group, txs, options)
		},
	}, err
}

func (a *app) insertInTx(ctx context.Context, event rheo.Event, beforeCommit func() error) error {
	return a.inTx(ctx, func(insert insertFunc) error {
		if _, _, err := insert(event, 0); err != nil {
			return err
		}
		return beforeCommit()
	})
}

func isSQLite(url string) bool   { return strings.HasPrefix(url, "file:") }
func isPostgres(url string) bool { return strings.HasPrefix(url, "postgres") }

// openApp uses pgx on PostgreSQL, and the DSN's options that change most on MySQL. The worker processes call openSQL
// instead, so that the tests cover both.
func openApp(ctx context.Context, url string, options *rheo.Options) (*app, error) {
	if !isPostgres(url) {
		return openSQL(ctx, url, "?parseTime=true&clientFoundRows=true&interpolateParams=true", options)
	}
	config, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	return openPgx(ctx, config, options)
}

func openPgx(ctx context.Context, config *pgxpool.Config, options *rheo.Options) (*app, error) {
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	store := pgstore.New(pool, &pgstore.Options{Logger: quiet})
	db := stdlib.OpenDBFromPool(pool)
	return startApp(ctx, db, store, pgstore.NewTransactor(pool), options, pool.Close)
}

func openSQL(ctx context.Context, url, mysqlOptions string, options *rheo.Options) (*app, error) {
	db, err := openDB(url, mysqlOptions)
	if err != nil {
		return nil, err
	}
	return startApp(ctx, db, newStore(url, db), rheo.NewTransactor(db, db.BeginTx, nil), options, func() {})
}

func openDB(url, mysqlOptions string) (db *sql.DB, err error) {
	switch {
	case isSQLite(url):
		db, err = sql.Open(sqliteDriver, url+sqliteOptions)
	case isPostgres(url):
		db, err = sql.Open("pgx", url)
	default:
		db, err = sql.Open("mysql", url+mysqlOptions)
	}
	if err != nil {
		return nil, err
	}
	db.SetMaxIdleConns(10) // with the default of two, connecting costs a busy test more than its statements do
	return db, nil
}

type sqlStore interface {
	rheo.Store
	EnsureSchema(ctx context.Context) error
	Close() error
}

var quiet = slog.New(slog.DiscardHandler)

func newStore(url string, db *sql.DB) sqlStore {
	switch {
	case isSQLite(url):
		return sqlitestore.New(db, &sqlitestore.Options{Logger: quiet})
	case isPostgres(url):
		return pgstore.NewSQL(db, &pgstore.Options{Logger: quiet})
	}
	return mysqlstore.New(db, &mysqlstore.Options{Logger: quiet})
}

func startApp[X any](ctx context.Context, db *sql.DB, store sqlStore, txs rheo.Transactor[X], options *rheo.Options, closePool func()) (*app, error) {
	closeAll := func() {
		_ = store.Close()
		_ = db.Close()
		closePool()
	}
	var a *app
	group, err := ensureGroup(ctx, store, options)
	if err == nil {
		a, err = newApp(ctx, db, group, txs, nil)
	}
	if err != nil {
		closeAll()
		return nil, err
	}
	a.close = closeAll
	return a, nil
}

func ensureGroup(ctx context.Context, store sqlStore, options *rheo.Options) (*rheo.Group, error) {
	if err := store.EnsureSchema(ctx); err != nil {
		return nil, err
	}
	var o rheo.Options
	if options != nil {
		o = *options
	}
	o.Logger = cmp.Or(o.Logger, quiet)
	o.ProcessName = rand.Text()
	stream, err := rheo.New(store, &o).EnsureStream(ctx, "jobs", nil)
	if err != nil {
		return nil, err
	}
	return stream.EnsureGroup(ctx, "workers", &rheo.GroupConfig{MinRetryDelay: time.Millisecond})
}

// A testbed is an app that inserts, cancels and lists jobs, while other apps run them.
type testbed struct {
	*app
	t       *testing.T
	kind    string
	url     string
	address string // of the server
	calls   chan *call
	notices chan string // the IDs that OnLastFailure has received
}

// patience is reached only by a test that fails.
const patience = 2 * time.Minute

// postgresSchema saves each test the installation of the store's schema. The job table is left to the test.
var postgresSchema = testservers.PostgresTemplate{Prepare: func(tb testing.TB, url string) {
	tb.Helper()
	db, err := openDB(url, "")
	if err != nil {
		tb.Fatal(err)
	}
	store := newStore(url, db)
	if err := errors.Join(store.EnsureSchema(tb.Context()), store.Close(), db.Close()); err != nil {
		tb.Fatal(err)
	}
}}

func newTestbed(t *testing.T, kind string) *testbed {
	t.Helper()
	b := &testbed{t: t, kind: kind, calls: make(chan *call), notices: make(chan string, 1000)}
	switch kind {
	case "postgres":
		b.url = postgresSchema.Database(t)
		b.address = testservers.Postgres(t).Address()
	case "mysql":
		server := testservers.MySQL(t)
		b.url = server.DSN(server.CreateDatabase(t))
		b.address = server.Address()
	default:
		b.url = "file:" + filepath.Join(t.TempDir(), "jobs.db")
	}
	b.app = b.openApp()
	return b
}

func (b *testbed) openApp() *app {
	b.t.Helper()
	return b.keep(openApp(b.t.Context(), b.url, nil))
}

// keep closes an app when the test ends.
func (b *testbed) keep(a *app, err error) *app {
	b.t.Helper()
	must(b.t, err)
	b.t.Cleanup(a.close)
	return a
}

// newProxy returns a proxy in front of the server, and the database's URL through it.
func (b *testbed) newProxy() (proxy *testservers.Proxy, url string) {
	proxy = testservers.NewProxy(b.t, b.address)
	return proxy, strings.Replace(b.url, b.address, proxy.Address(), 1)
}

// newQueue returns a testbed for another group in the same database.
func (b *testbed) newQueue(stream, group string, streamConfig *rheo.StreamConfig, config *rheo.GroupConfig, options *jobs.Options) *testbed {
	b.t.Helper()
	s, err := b.group.Stream().Client().EnsureStream(b.t.Context(), stream, streamConfig)
	must(b.t, err)
	g, err := s.EnsureGroup(b.t.Context(), group, config)
	must(b.t, err)
	other := *b
	other.app, err = b.openQueue(b.t.Context(), g, options)
	must(b.t, err)
	return &other
}

func (b *testbed) admin() *jobs.Admin { return jobs.NewAdmin(b.group.Stream().Client()) }

func (b *testbed) exec(statement string) {
	b.t.Helper()
	_, err := b.db.ExecContext(b.t.Context(), statement)
	must(b.t, err)
}

// count returns the result of "SELECT count(*) FROM ...".
func (b *testbed) count(from string) (n int) {
	b.t.Helper()
	must(b.t, b.db.QueryRowContext(b.t.Context(), "SELECT count(*) FROM "+from).Scan(&n))
	return n
}

func (b *testbed) append(events ...rheo.Event) []rheo.Event {
	b.t.Helper()
	stored, err := b.group.Stream().Append(b.t.Context(), events...)
	must(b.t, err)
	return stored
}

func succeed(context.Context, *rheo.Delivery, string) error { return nil }

// runWork runs the testbed's own app with one handler.
func (b *testbed) runWork(w work, options *rheo.ConsumerOptions) (stop func()) {
	return b.run(b.app, rheo.Route(b.handle(Export, w, rheo.Policy{})), options)
}

func unique(key string) rheo.Event { return jobs.Unique(Export.New(key, "args")) }

func (b *testbed) run(a *app, handler rheo.Handler, options *rheo.ConsumerOptions) (stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx, handler, options) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			b.t.Error(err)
		}
	})
	b.t.Cleanup(stop)
	return stop
}

// A call is a handler that waits until the test tells it how to end, even if its context is cancelled.
type call struct {
	*rheo.Delivery
	ends chan func(context.Context) error
}

func (c *call) end(err error) { c.ends <- func(context.Context) error { return err } }

// endWhenCancelled returns the cause of the handler's context.
func (c *call) endWhenCancelled(t *testing.T) error {
	t.Helper()
	causes := make(chan error, 1)
	c.ends <- func(ctx context.Context) error {
		<-ctx.Done()
		causes <- context.Cause(ctx)
		return ctx.Err()
	}
	return receive(t, causes)
}

// newHandler returns a handler that sends each call and each last failure to the test.
func (b *testbed) newHandler(a *app, policy rheo.Policy) rheo.Handler {
	policy.OnLastFailure = func(_ context.Context, d *rheo.Delivery, _ error) error {
		b.notices <- d.ID
		return nil
	}
	return rheo.Route(a.handle(Export, func(ctx context.Context, d *rheo.Delivery, _ string) error {
		c := &call{d, make(chan func(context.Context) error, 1)}
		select {
		case b.calls <- c:
		case <-b.t.Context().Done():
		}
		select {
		case end := <-c.ends:
			return end(ctx)
		case <-b.t.Context().Done():
			return rheo.Release(0)
		}
	}, policy))
}

func (b *testbed) startWorker(policy rheo.Policy, options *rheo.ConsumerOptions) (stop func()) {
	b.t.Helper()
	a := b.openApp()
	return b.run(a, b.newHandler(a, policy), options)
}

func (b *testbed) nextCall(id string) *call {
	b.t.Helper()
	c := receive(b.t, b.calls)
	if c.ID != id {
		b.t.Fatalf("the job %s with the key %q runs, want %s", c.ID, c.Key, id)
	}
	return c
}

// insertNew inserts a unique job, and fails if the key is taken.
func (b *testbed) insertNew(key string) (id string) {
	b.t.Helper()
	return b.insert(unique(key), 0)
}

func (b *testbed) insert(event rheo.Event, delay time.Duration) (id string) {
	b.t.Helper()
	id, isNew, err := b.Insert(b.t.Context(), event, delay)
	must(b.t, err)
	if !isNew {
		b.t.Fatalf("the job %s still has the key %q", id, event.Key)
	}
	return id
}

func (b *testbed) expectKeyTaken(key, byID string) {
	b.t.Helper()
	id, isNew, err := b.Insert(b.t.Context(), jobs.Unique(Export.New(key, "other args")), 0)
	must(b.t, err)
	if isNew || id != byID {
		b.t.Fatalf("got the job %s, new: %v; want a duplicate of %s", id, isNew, byID)
	}
}

func (b *testbed) cancel(id string) (wasUnfinished bool) {
	b.t.Helper()
	wasUnfinished, err := b.Cancel(b.t.Context(), id)
	must(b.t, err)
	return wasUnfinished
}

// describe returns a text such as "retrying/1".
func (b *testbed) describe(id string) string {
	b.t.Helper()
	job := b.get(id)
	return fmt.Sprint(job.Status, "/", job.Attempt)
}

func (b *testbed) get(id string) jobs.Job {
	b.t.Helper()
	job, err := b.Get(b.t.Context(), id)
	must(b.t, err)
	return job
}

func (b *testbed) awaitJob(id, want string) jobs.Job {
	b.t.Helper()
	waitFor(b.t, want, func() string { return b.describe(id) })
	return b.get(id)
}

// awaitGroup waits for a text such as "0 unfinished, 1 dead".
func (b *testbed) awaitGroup(want string) {
	b.t.Helper()
	waitFor(b.t, want, func() string {
		info, err := b.group.Info(b.t.Context())
		must(b.t, err)
		return fmt.Sprintf("%d unfinished, %d dead", info.Unfinished, info.DeadLetters)
	})
}

func (b *testbed) redrive() {
	b.t.Helper()
	_, err := b.group.RedriveAll(b.t.Context(), rheo.Filter{})
	must(b.t, err)
}

func waitFor(t *testing.T, want string, read func() string) {
	t.Helper()
	var got string
	isWanted := func() bool {
		got = read()
		return got == want
	}
	if !await.Poll(patience, isWanted) {
		t.Fatalf("got %s, want %s", got, want)
	}
}

func receive[T any](t *testing.T, values <-chan T) (value T) {
	t.Helper()
	select {
	case value = <-values:
	case <-time.After(patience):
		t.Fatalf("received no %T", value)
	}
	return value
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func expectText(t *testing.T, got, part string) {
	t.Helper()
	if !strings.Contains(got, part) {
		t.Errorf("got %q, want it to contain %q", got, part)
	}
}

func expectError(t *testing.T, err, kind error, text string) {
	t.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want %v with the text %q", err, kind, text)
	}
}
