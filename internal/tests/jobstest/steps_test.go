package jobstest_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// These tests call the handlers themselves, so that they decide what happens between the steps of a run.

// fetch leases the group's next event until the test ends.
func (b *testbed) fetch() *rheo.Delivery {
	b.t.Helper()
	receiver := rheo.NewReceiver(b.group, nil)
	b.t.Cleanup(func() { _ = receiver.Close() })
	deliveries, err := receiver.Receive(b.t.Context(), 1)
	must(b.t, err)
	return deliveries[0]
}

// deliver returns what the table's handler would tell a consumer.
func (b *testbed) deliver(d *rheo.Delivery, w work) error {
	return rheo.Route(b.handle(Export, w, rheo.Policy{}))(b.t.Context(), d)
}

func (b *testbed) mustNotRun(_ context.Context, d *rheo.Delivery, _ string) error {
	b.t.Errorf("the job %s with the key %q runs", d.ID, d.Key)
	return nil
}

func (b *testbed) drain(w work) {
	b.t.Helper()
	_, err := b.NewConsumer(rheo.Route(b.handle(Export, w, rheo.Policy{})), nil).Drain(b.t.Context())
	must(b.t, err)
}

func (b *testbed) removeOld(age time.Duration) int64 {
	b.t.Helper()
	removed, err := b.RemoveOld(b.t.Context(), age)
	must(b.t, err)
	return removed
}

// interrupter calls a function before the first batch that contains a text, once a job's row has been read.
type interrupter struct {
	statementLog
	text string
	do   func()
}

func (i *interrupter) TraceBatchStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceBatchStartData) context.Context {
	for _, query := range data.Batch.QueuedQueries {
		if strings.Contains(query.SQL, i.text) && i.count(`FROM "rheo_jobs" +WHERE id IN`) > 0 {
			i.do()
		}
	}
	return ctx
}

// interruptBefore returns a testbed for another process on PostgreSQL.
func (b *testbed) interruptBefore(text string, do func()) *testbed {
	b.t.Helper()
	config, err := pgxpool.ParseConfig(b.url)
	must(b.t, err)
	config.ConnConfig.Tracer = &interrupter{text: text, do: sync.OnceFunc(do)}
	other := *b
	other.app = b.keep(openPgx(b.t.Context(), config, nil))
	return &other
}

// The start has read the row, and another call changes it before the start can.
func TestStartLosesARace(t *testing.T) {
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		t := b.t
		const takeOver = `UPDATE "rheo_jobs"`
		var worker *testbed
		var d *rheo.Delivery

		worker = b.interruptBefore(takeOver, func() { b.cancel(d.ID) })
		b.insertNew("cancelled")
		d = worker.fetch()
		b.exec("UPDATE rheo_jobs SET status = 'running'") // as after a crash
		expect(t, worker.deliver(d, b.mustNotRun) == nil, false)

		worker = b.interruptBefore(takeOver, func() { b.exec("UPDATE rheo_jobs SET status = 'succeeded', version = 1, revision = 1") })
		b.insertNew("finished")
		d = worker.fetch()
		b.exec("UPDATE rheo_jobs SET status = 'running'")
		expect(t, worker.deliver(d, b.mustNotRun) == nil, false)
		expect(t, b.describe(d.ID), "succeeded/0")

		worker = b.interruptBefore(`INSERT INTO "rheo_jobs"`, func() { b.eraseKeys("secret") })
		b.append(Export.New("secret", "secret"))
		must(t, worker.deliver(worker.fetch(), b.mustNotRun)) // the start reads the erasure's row, and skips the job
		expect(t, b.countSecrets(), 0)
	})
}

// On PostgreSQL, one statement starts many jobs, and leaves out those that must not run.
func TestCancelledJobsDoNotStartWithOthers(t *testing.T) {
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		const each = 50
		for range each {
			b.insert(Export.New("cancelled", ""), 0)
			b.insert(Export.New("wanted", ""), 0)
		}
		_, err := b.CancelKey(b.t.Context(), "cancelled")
		must(b.t, err)
		var runs atomic.Int64
		b.runWork(func(context.Context, *rheo.Delivery, string) error {
			runs.Add(1)
			return nil
		}, &rheo.ConsumerOptions{Concurrency: 2 * each})
		b.awaitGroup("0 unfinished, 0 dead")
		expect(b.t, runs.Load(), each)
	})
}

func TestSuccessIsSavedWhateverTheTransactionDid(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		txs := rheo.NewTransactor(b.db, b.db.BeginTx, nil)
		table, err := jobs.New(t.Context(), b.group, txs, nil)
		must(t, err)
		for name, w := range map[string]work{
			"only acknowledged": rheo.InTx(txs, func(context.Context, *sql.Tx, *rheo.Delivery, string) error { return nil }),
			"completed twice": rheo.InTx(txs, func(ctx context.Context, tx *sql.Tx, _ *rheo.Delivery, _ string) error {
				return errors.Join(table.CompleteTx(ctx, tx), table.CompleteTx(ctx, tx))
			}),
			"rolled back": func(ctx context.Context, _ *rheo.Delivery, _ string) error {
				err := txs.Run(ctx, func(tx *sql.Tx) error { return errors.Join(table.CompleteTx(ctx, tx), errBusy) })
				expect(t, err.Error(), errBusy.Error())
				return nil
			},
		} {
			id := b.insertNew(name)
			b.drain(w)
			expect(t, name+": "+b.describe(id), name+": succeeded/1")
		}
	})
}

func TestCompleteTxOfAReplacedRun(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		txs := rheo.NewTransactor(b.db, b.db.BeginTx, nil)
		table, err := jobs.New(t.Context(), b.group, txs, nil)
		must(t, err)
		id := b.insertNew("alice")
		err = b.deliver(b.fetch(), func(ctx context.Context, _ *rheo.Delivery, _ string) error {
			b.exec("UPDATE rheo_jobs SET version = 1, revision = 1") // as the start of another run does
			err := txs.Run(ctx, func(tx *sql.Tx) error { return table.CompleteTx(ctx, tx) })
			expectError(t, err, rheo.ErrStaleLease, "another run")
			return nil
		})
		expect(t, err == nil, false)
		expect(t, b.describe(id), "running/1")
	})
}

func TestUnsavedSuccessIsNotAcknowledged(t *testing.T) {
	onDatabases(t, []string{"sqlite"}, func(b *testbed) {
		b.insertNew("alice")
		ctx, shutDown := context.WithCancel(b.t.Context())
		defer shutDown()
		handler := rheo.Route(b.handle(Export, func(context.Context, *rheo.Delivery, string) error {
			b.exec("ALTER TABLE rheo_jobs RENAME TO away")
			shutDown()
			return nil
		}, rheo.Policy{}))
		err := handler(ctx, b.fetch())
		expect(b.t, err != nil && !rheo.IsFailure(err), true)
	})
}

func TestCancelInEachStatus(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		for _, c := range []struct {
			result error
			want   string
		}{
			{nil, "succeeded/1"},
			{rheo.Reject(errBusy), "failed/1"},
			{rheo.Release(time.Hour), "cancelled/1"},
			{rheo.RetryAfter(time.Hour, errBusy), "cancelled/1"},
		} {
			id := b.insertNew("alice")
			_ = b.deliver(b.fetch(), func(context.Context, *rheo.Delivery, string) error { return c.result })
			wasUnfinished, err := b.CancelKey(t.Context(), "alice")
			must(t, err)
			expect(t, wasUnfinished, c.want == "cancelled/1")
			expect(t, b.cancel(id), false)
			expect(t, b.describe(id), c.want)
		}
	})
}

func TestCancelKeyReachesEveryRunningJob(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		b.startWorker(rheo.Policy{}, nil)
		causes := make(chan error, 2)
		for range 2 {
			b.nextCall(b.insert(Export.New("alice", ""), 0)).ends <- func(ctx context.Context) error {
				<-ctx.Done()
				causes <- context.Cause(ctx)
				<-t.Context().Done() // a job that is slow to stop must not hide the other
				return nil
			}
		}
		_, err := b.CancelKey(t.Context(), "alice")
		must(t, err)
		for range 2 {
			expect(t, receive(t, causes), jobs.ErrCancelled)
		}
	})
}

func TestReplayRunsNoCancelledJob(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		id := b.insertNew("alice")
		b.cancel(id)
		b.drain(b.mustNotRun)
		n, err := b.group.Replay(b.t.Context(), rheo.Filter{IDs: []string{id}})
		must(b.t, err)
		expect(b.t, n, 1)
		b.drain(b.mustNotRun)
		expect(b.t, b.describe(id), "cancelled/0")
	})
}

func TestTwinOfAFailedJobIsNotBlockedInStrictOrder(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		q := b.newQueue("strict", "workers", nil, &rheo.GroupConfig{Ordering: rheo.OrderingKey, StrictOrder: true}, nil)
		failed := q.insertNew("alice")
		b.exec("UPDATE rheo_jobs SET status = 'failed', unique_key = NULL") // as if it had been skipped and replayed
		twin := q.insertNew("alice")
		q.runWork(succeed, nil)
		q.awaitJob(twin, "succeeded/1")
		expectText(b.t, q.awaitJob(failed, "cancelled/0").Error, twin+" has the same key")
	})
}

func TestRemoveOldCountsFromTheEndOfAJob(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		id := b.insertNew("alice")
		b.exec("UPDATE rheo_jobs SET run_at = 1, updated_at = 1")
		must(b.t, b.deliver(b.fetch(), func(context.Context, *rheo.Delivery, string) error {
			b.cancel(id) // too late, so it must not keep the row either
			return nil
		}))
		expect(b.t, b.removeOld(time.Hour), 0)
		expect(b.t, b.removeOld(0), 1)
	})
}

// RemoveOld has seen that the key is free, but a new job takes it before it is deleted.
func TestRemoveOldKeepsAKeyThatIsTakenAgain(t *testing.T) {
	onDatabases(t, []string{"mysql"}, func(b *testbed) {
		t := b.t
		b.cancel(b.insertNew("alice"))
		removed := make(chan error, 1)
		var id string
		must(t, b.inTx(t.Context(), func(insert insertFunc) (err error) {
			id, _, err = insert(unique("alice"), 0)
			go func() {
				_, err := b.RemoveOld(t.Context(), time.Hour)
				removed <- err
			}()
			waitFor(t, "1", func() string {
				return fmt.Sprint(b.count("information_schema.processlist WHERE db = database() AND id <> connection_id() AND info LIKE '%DELETE%rheo_jobs_keys%'"))
			})
			return err
		}))
		must(t, receive(t, removed))
		b.expectKeyTaken("alice", id)
	})
}

// logHook calls a function for each line of the log, on the goroutine that logs it.
type logHook func(line string)

func (h logHook) Write(line []byte) (int, error) {
	h(string(line))
	return len(line), nil
}

// The redelivery arrives between two tries to save the first run, and waits for the save until its context ends.
func TestRedeliveryWaitsForAnEarlierSave(t *testing.T) {
	onDatabases(t, []string{"sqlite"}, func(b *testbed) {
		var redeliver func()
		logger := slog.New(slog.NewTextHandler(logHook(func(line string) {
			if strings.Contains(line, "cannot save a job") {
				redeliver()
			}
		}), nil))
		b.app = b.keep(openApp(b.t.Context(), b.url, &rheo.Options{Logger: logger}))
		id := b.insertNew("alice")
		d := b.fetch()
		redeliver = func() {
			b.exec("ALTER TABLE away RENAME TO rheo_jobs")
			ctx, cancel := context.WithTimeout(b.t.Context(), 300*time.Millisecond)
			defer cancel()
			err := rheo.Route(b.handle(Export, b.mustNotRun, rheo.Policy{}))(ctx, d)
			expect(b.t, err != nil && !rheo.IsFailure(err), true)
		}
		must(b.t, b.deliver(d, func(context.Context, *rheo.Delivery, string) error {
			b.exec("ALTER TABLE rheo_jobs RENAME TO away")
			return nil
		}))
		expect(b.t, b.describe(id), "succeeded/1")
	})
}
