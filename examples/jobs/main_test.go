package jobs_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"go.uber.org/goleak"
	_ "modernc.org/sqlite"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/jobs"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

func TestMain(m *testing.M) {
	role := os.Getenv(roleVariable)
	if role == "" {
		goleak.VerifyTestMain(testservers.Main(m))
		return
	}
	if err := runProcess(role, os.Getenv(urlVariable)); err != nil {
		log.Fatal(err)
	}
}

type work = func(context.Context, *rheo.Delivery, string) error

var (
	Export = rheo.NewType[string]("export")
	Import = rheo.NewType[string]("import")
)

// table has the methods of jobs.Table that don't depend on the transaction type.
type table interface {
	Insert(ctx context.Context, event rheo.Event, delay time.Duration) (string, bool, error)
	Cancel(ctx context.Context, id string) (bool, error)
	CancelKey(ctx context.Context, key string) (bool, error)
	Get(ctx context.Context, id string) (jobs.Job, error)
	List(ctx context.Context, status jobs.Status, limit int) ([]jobs.Job, error)
	Run(ctx context.Context, handler rheo.Handler, options *rheo.ConsumerOptions) error
	RecordDeadLetter(ctx context.Context, letter rheo.DeadLetter) error
}

// An app is one instance of a service, with its own connections and client.
type app struct {
	table
	db    *sql.DB
	group *rheo.Group
	close func()

	handle       func(*rheo.Type[string], work, rheo.Policy) rheo.TypeHandler
	completeInTx work
	insertInTx   func(ctx context.Context, event rheo.Event, beforeCommit func() error) error
}

func newApp[X any](db *sql.DB, group *rheo.Group, txs rheo.Transactor[X], t *jobs.Table[X], closeAll func()) *app {
	return &app{
		table: t, db: db, group: group, close: closeAll,
		handle: func(jobType *rheo.Type[string], w work, policy rheo.Policy) rheo.TypeHandler {
			return jobs.Handle(t, jobType, w, policy)
		},
		completeInTx: rheo.InTx(txs, func(ctx context.Context, tx X, _ *rheo.Delivery, _ string) error {
			return t.CompleteTx(ctx, tx)
		}),
		insertInTx: func(ctx context.Context, event rheo.Event, beforeCommit func() error) error {
			return txs.Run(ctx, func(tx X) error {
				if _, _, err := t.InsertTx(ctx, tx, event, 0); err != nil {
					return err
				}
				return beforeCommit()
			})
		},
	}
}

func isSQLite(url string) bool { return strings.HasPrefix(url, "file:") }

// openApp uses pgx on PostgreSQL. The worker processes call openSQL instead, so that the tests cover both libraries.
func openApp(ctx context.Context, url string) (*app, error) {
	if isSQLite(url) {
		return openSQL(ctx, url)
	}
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		return nil, err
	}
	store := pgstore.New(pool, nil)
	group, err := ensureGroup(ctx, store)
	if err != nil {
		return nil, err
	}
	db := stdlib.OpenDBFromPool(pool)
	txs := pgstore.NewTransactor(pool)
	table := jobs.New(db, group, txs, pgx.Tx.QueryRow)
	return newApp(db, group, txs, table, func() {
		_ = store.Close()
		_ = db.Close()
		pool.Close()
	}), nil
}

func openSQL(ctx context.Context, url string) (*app, error) {
	driver := "pgx"
	if isSQLite(url) {
		driver = "sqlite"
		url += "?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)"
	}
	db, err := sql.Open(driver, url)
	if err != nil {
		return nil, err
	}
	var store sqlStore
	if isSQLite(url) {
		store = sqlitestore.New(db, nil)
	} else {
		store = pgstore.NewSQL(db, nil)
	}
	group, err := ensureGroup(ctx, store)
	if err != nil {
		return nil, err
	}
	txs := rheo.NewTransactor(db, db.BeginTx, nil)
	table := jobs.New(db, group, txs, (*sql.Tx).QueryRowContext)
	return newApp(db, group, txs, table, func() {
		_ = store.Close()
		_ = db.Close()
	}), nil
}

type sqlStore interface {
	rheo.Store
	EnsureSchema(ctx context.Context) error
	Close() error
}

func ensureGroup(ctx context.Context, store sqlStore) (*rheo.Group, error) {
	if err := store.EnsureSchema(ctx); err != nil {
		return nil, err
	}
	stream, err := rheo.New(store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).EnsureStream(ctx, "jobs", nil)
	if err != nil {
		return nil, err
	}
	return stream.EnsureGroup(ctx, "workers", &rheo.GroupConfig{MinRetryDelay: time.Millisecond})
}

// A testbed is an app that inserts, cancels and lists jobs, while other apps run them.
type testbed struct {
	*app
	t       *testing.T
	url     string
	calls   chan *call
	notices chan string // the IDs that OnLastFailure has received
}

// patience is reached only by a test that fails.
const patience = 2 * time.Minute

func onEachDatabase(t *testing.T, test func(*testbed)) {
	t.Helper()
	tier.Ordinary(t)
	t.Parallel()
	for _, name := range []string{"postgres", "sqlite"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := &testbed{t: t, calls: make(chan *call), notices: make(chan string, 1000)}
			if name == "postgres" {
				b.url = testservers.Postgres(t).Database(t)
			} else {
				b.url = "file:" + filepath.Join(t.TempDir(), "jobs.db")
			}
			b.app = b.openApp()
			_, err := b.db.ExecContext(t.Context(), jobs.Schema)
			must(t, err)
			test(b)
		})
	}
}

func (b *testbed) openApp() *app {
	b.t.Helper()
	a, err := openApp(b.t.Context(), b.url)
	must(b.t, err)
	b.t.Cleanup(a.close)
	return a
}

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

// insertNew fails if the key is taken.
func (b *testbed) insertNew(key string) (id string) {
	b.t.Helper()
	id, isNew, err := b.Insert(b.t.Context(), Export.New(key, "args"), 0)
	must(b.t, err)
	if !isNew {
		b.t.Fatalf("the job %s still has the key %q", id, key)
	}
	return id
}

func (b *testbed) expectKeyTaken(key, byID string) {
	b.t.Helper()
	id, isNew, err := b.Insert(b.t.Context(), Export.New(key, "other args"), 0)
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
