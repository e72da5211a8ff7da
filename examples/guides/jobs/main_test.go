// Package jobs has the schedules of docs/guides/job-patterns.md, and runs them on PostgreSQL. The tests start their own
// binary as a second process, and kill it in the middle of a handler.
package jobs

import (
	"bufio"
	"context"
	_ "embed"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/pgstore"
)

//go:embed schema.sql
var schema string

// urlVariable is the environment variable that turns the test binary into the second process.
const urlVariable = "JOBS_TEST_URL"

func TestMain(m *testing.M) {
	url := os.Getenv(urlVariable)
	if url != "" {
		log.Fatal(runUntilKilled(context.Background(), url))
	}
	goleak.VerifyTestMain(testservers.Main(m))
}

type service struct {
	pool        *pgxpool.Pool
	txs         rheo.Transactor[pgx.Tx]
	ticks, jobs *rheo.Stream
}

func newService(pool *pgxpool.Pool, client *rheo.Client) *service {
	return &service{pool: pool, txs: pgstore.NewTransactor(pool), ticks: client.Stream("ticks"), jobs: client.Stream("jobs")}
}

func runUntilKilled(ctx context.Context, url string) error {
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		return err
	}
	s := newService(pool, rheo.New(pgstore.New(pool, nil), nil))
	options := &rheo.ConsumerOptions{LeaseDuration: time.Second}
	s.txs = stuckTransactor{s.txs}
	consumer, err := s.newScheduler(ctx, options)
	if err != nil {
		return err
	}
	return consumer.Run(ctx)
}

// awaitKill tells the test that a handler has done its work, and never returns unless that work failed.
func awaitKill(workErr error) error {
	if workErr == nil {
		fmt.Println("stuck")
		_, _ = io.Copy(io.Discard, os.Stdin) // ends only if the test itself has died
		os.Exit(1)
	}
	return workErr
}

// stuckTransactor does a transaction's work, but never commits it.
type stuckTransactor struct{ rheo.Transactor[pgx.Tx] }

func (s stuckTransactor) Run(ctx context.Context, work func(pgx.Tx) error, deliveries ...*rheo.Delivery) error {
	return s.Transactor.Run(ctx, func(tx pgx.Tx) error { return awaitKill(work(tx)) }, deliveries...)
}

type testbed struct {
	*service
	t      *testing.T
	url    string
	client *rheo.Client
}

func newTestbed(t *testing.T) *testbed {
	t.Helper()
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	pool, err := pgxpool.New(t.Context(), url)
	must(t, err)
	t.Cleanup(pool.Close)
	store := pgstore.New(pool, nil)
	t.Cleanup(func() { _ = store.Close() })
	must(t, store.EnsureSchema(t.Context()))
	_, err = pool.Exec(t.Context(), schema)
	must(t, err)
	client := rheotest.NewClient(t, store, "ticks", "jobs")
	return &testbed{service: newService(pool, client), t: t, url: url, client: client}
}

// startStuckProcess returns once a handler in a new process has called awaitKill.
func (b *testbed) startStuckProcess() (kill func()) {
	b.t.Helper()
	process := exec.Command(os.Args[0])
	process.Env = append(os.Environ(), urlVariable+"="+b.url)
	process.Stderr = b.t.Output()
	_, err := process.StdinPipe()
	must(b.t, err)
	output, err := process.StdoutPipe()
	must(b.t, err)
	must(b.t, process.Start())
	kill = sync.OnceFunc(func() {
		_ = process.Process.Kill()
		_ = process.Wait()
	})
	b.t.Cleanup(kill)
	_, err = bufio.NewReader(output).ReadString('\n')
	must(b.t, err)
	return kill
}

func (b *testbed) start(consumer *rheo.Consumer) (stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	ended := make(chan error, 1)
	go func() { ended <- consumer.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			b.t.Error(err)
		}
	})
	b.t.Cleanup(stop)
	return stop
}

// catchUp runs a consumer until its group has finished all events, including those that a killed process had leased.
func (b *testbed) catchUp(consumer *rheo.Consumer, group *rheo.Group) {
	b.t.Helper()
	stop := b.start(consumer)
	defer stop()
	must(b.t, group.WaitFor(b.t.Context(), rheo.End))
}

func (b *testbed) commit(work func(pgx.Tx) error) {
	b.t.Helper()
	must(b.t, b.txs.Run(b.t.Context(), work))
}

// awaitLockWait returns once a statement of the recipes is waiting for another transaction.
func (b *testbed) awaitLockWait() {
	b.t.Helper()
	const query = `SELECT count(*) > 0 FROM pg_stat_activity
		WHERE datname = current_database() AND wait_event = 'transactionid' AND query ~ 'schedules'`
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute) // only for a recipe that takes no lock
	defer cancel()
	for isWaiting := false; !isWaiting; {
		must(b.t, b.pool.QueryRow(ctx, query).Scan(&isWaiting))
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// expect compares a value with a text, as fmt prints it.
func expect[T any](t *testing.T, got T, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
