package jobstest_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// warnings is a log handler that passes on the messages of warnings and errors.
type warnings chan string

func (w warnings) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }
func (w warnings) WithAttrs([]slog.Attr) slog.Handler               { return w }
func (w warnings) WithGroup(string) slog.Handler                    { return w }

func (w warnings) Handle(_ context.Context, r slog.Record) error {
	select {
	case w <- r.Message:
	default:
	}
	return nil
}

func (w warnings) await(t *testing.T, part string) {
	t.Helper()
	for !strings.Contains(receive(t, w), part) {
		continue
	}
}

// openLoggingApp returns an app, and the warnings of its client.
func (b *testbed) openLoggingApp(url string) (*app, warnings) {
	b.t.Helper()
	logged := make(warnings, 1000)
	return b.keep(openApp(b.t.Context(), url, &rheo.Options{Logger: slog.New(logged)})), logged
}

func TestJobEndsDuringAnOutage(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		t := b.t
		proxy, url := b.newProxy()
		for _, c := range []struct {
			result      error
			want, group string
		}{{nil, "succeeded/1", "0 unfinished, 0 dead"}, {errBusy, "failed/1", "0 unfinished, 1 dead"}} {
			worker, logged := b.openLoggingApp(url)
			stop := b.run(worker, b.newHandler(worker, rheo.Policy{MaxAttempts: 1}), nil)
			id := b.insertNew("alice")
			call := b.nextCall(id)
			proxy.Refuse(true)
			proxy.Cut()
			call.end(c.result)
			logged.await(t, "cannot save a job")
			proxy.Refuse(false)
			b.awaitJob(id, c.want) // a second call would wait for the test forever
			b.awaitGroup(c.group)
			stop()
		}
		expect(t, len(b.notices), 1)
	})
}

func TestReplyToASaveIsLost(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		proxy, url := b.newProxy()
		worker, logged := b.openLoggingApp(url)
		var runs atomic.Int64
		b.run(worker, rheo.Route(worker.handle(Export, func(context.Context, *rheo.Delivery, string) error {
			proxy.Swallow(runs.Add(1) == 3) // by now the save is prepared, and needs only one round trip
			return errBusy
		}, rheo.Policy{MaxAttempts: 4})), &rheo.ConsumerOptions{Concurrency: 1, IgnoreOutages: true})
		id := b.insertNew("alice")
		logged.await(b.t, "cannot save a job")
		proxy.Swallow(false)
		b.awaitJob(id, "failed/4")
		expect(b.t, runs.Load(), 4)
	})
}

func TestBrokenTableCostsNoAttempt(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		id := b.insertNew("alice")
		var outcomes outcomeCounter
		logged := make(warnings, 1000)
		worker := b.keep(openApp(b.t.Context(), b.url, &rheo.Options{Logger: slog.New(logged), Observer: &outcomes}))
		b.exec("ALTER TABLE rheo_jobs RENAME TO away")
		b.run(worker, rheo.Route(worker.handle(Export, succeed, rheo.Policy{MaxAttempts: 1})), nil)
		logged.await(b.t, "cannot")
		waitFor(b.t, "true", func() string { return fmt.Sprint(outcomes.others.Load() > 1) })
		b.exec("ALTER TABLE away RENAME TO rheo_jobs")
		b.awaitJob(id, "succeeded/1")
	})
}

// The table adds an OnLastFailure of its own, which must not make Rheo warn a program that has none.
func TestStrictOrder(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		var logged warnings
		b.app, logged = b.openLoggingApp(b.url)
		config := &rheo.GroupConfig{Ordering: rheo.OrderingKey, StrictOrder: true, MinRetryDelay: time.Hour, MaxRetryDelay: time.Hour}
		q := b.newQueue("strict", "workers", nil, config, nil)
		id := q.insertNew("alice")
		q.runWork(func(_ context.Context, d *rheo.Delivery, _ string) error {
			if d.Attempt == 1 {
				return rheo.Reject(errBusy)
			}
			return nil
		}, nil)
		q.awaitJob(id, "retrying/1")
		q.retryNow()
		q.awaitJob(id, "succeeded/2")
		for len(logged) > 0 {
			message := <-logged
			if strings.Contains(message, "OnLastFailure") {
				b.t.Error(message)
			}
		}
	})
}

// Unlike MariaDB, MySQL answers with an error of its own, 4031, when it has closed an idle connection.
func TestIdleTimeoutIsALostConnection(t *testing.T) {
	onDatabases(t, []string{"mysql"}, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		txs := rheo.NewTransactor(b.db, b.db.BeginTx, nil)
		table, err := jobs.New(ctx, b.group, txs, nil)
		must(t, err)
		tx, err := b.db.BeginTx(ctx, nil)
		must(t, err)
		defer func() { _ = tx.Rollback() }()
		var id int64
		must(t, tx.QueryRowContext(ctx, "SELECT CONNECTION_ID()").Scan(&id))
		_, err = tx.ExecContext(ctx, "SET SESSION wait_timeout = 1")
		must(t, err)
		waitFor(t, "0", func() string {
			return fmt.Sprint(b.count(fmt.Sprint("information_schema.processlist WHERE id = ", id)))
		})

		_, _, err = table.InsertTx(ctx, tx, Export.New("alice", ""), 0)
		expectError(t, err, rheo.ErrUnavailable, "")
		b.insertNew("alice")
	})
}
