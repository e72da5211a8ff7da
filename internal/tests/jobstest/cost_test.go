package jobstest_test

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// statementLog records every statement of a pgx pool.
type statementLog struct {
	mu    sync.Mutex
	texts []string
}

func (l *statementLog) add(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.texts = append(l.texts, text)
}

func (l *statementLog) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.texts = nil
}

func (l *statementLog) count(pattern string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	matcher := regexp.MustCompile(pattern)
	for _, text := range l.texts {
		if matcher.MatchString(text) {
			n++
		}
	}
	return n
}

func (l *statementLog) TraceQueryStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	l.add(data.SQL)
	return ctx
}

func (l *statementLog) TraceBatchQuery(_ context.Context, _ *pgx.Conn, data pgx.TraceBatchQueryData) {
	l.add(data.SQL)
}

func (*statementLog) TraceBatchStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceBatchStartData) context.Context {
	return ctx
}
func (*statementLog) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}
func (*statementLog) TraceBatchEnd(context.Context, *pgx.Conn, pgx.TraceBatchEndData) {}

func onTracedPostgres(t *testing.T, test func(*testbed, *statementLog)) {
	t.Helper()
	onDatabases(t, []string{"postgres"}, func(b *testbed) {
		config, err := pgxpool.ParseConfig(b.url)
		must(b.t, err)
		log := new(statementLog)
		config.ConnConfig.Tracer = log
		b.app = b.keep(openPgx(b.t.Context(), config, nil))
		test(b, log)
	})
}

const pollForCancel = `cancel_requested = TRUE AND status = 'running'`

// A slow machine can only lower the rate, because all of these statements follow timers.
func TestRunningJobsShareOnePoll(t *testing.T) {
	onTracedPostgres(t, func(b *testbed, log *statementLog) {
		b.append(slices.Repeat([]rheo.Event{Export.New("", "")}, 100)...)
		var running atomic.Int64
		b.runWork(func(ctx context.Context, _ *rheo.Delivery, _ string) error {
			running.Add(1)
			<-ctx.Done()
			return ctx.Err()
		}, &rheo.ConsumerOptions{Concurrency: 100, StopTimeout: time.Millisecond})
		waitFor(b.t, "100", func() string { return fmt.Sprint(running.Load()) })

		start := time.Now()
		log.reset()
		waitFor(b.t, "true", func() string { return fmt.Sprint(log.count(pollForCancel) >= 15) })
		perSecond := float64(log.count("")) / time.Since(start).Seconds()
		b.t.Logf("%.1f statements per second", perSecond)
		if perSecond >= 20 {
			b.t.Errorf("100 running jobs cost %.1f statements per second, want fewer than 20", perSecond)
		}
	})
}

func TestCancellationArrivesWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t, "sqlite")
		var ids []string
		for range 100 {
			ids = append(ids, b.insert(Export.New("", ""), 0))
		}
		cancelled := make(chan string, len(ids))
		worker := b.openApp()
		b.run(worker, rheo.Route(worker.handle(Export, func(ctx context.Context, d *rheo.Delivery, _ string) error {
			<-ctx.Done()
			cancelled <- fmt.Sprint(d.ID, ": ", context.Cause(ctx))
			return ctx.Err()
		}, rheo.Policy{})), &rheo.ConsumerOptions{Concurrency: len(ids)})
		waitFor(t, "100", func() string { return fmt.Sprint(b.count("rheo_jobs WHERE status = 'running'")) })
		for _, id := range ids[:5] {
			b.cancel(id)
			time.Sleep(time.Second)
			if len(cancelled) != 1 {
				t.Fatalf("%d jobs were cancelled after a second, want 1", len(cancelled))
			}
			expect(t, <-cancelled, fmt.Sprint(id, ": ", jobs.ErrCancelled))
		}
	})
}

// The limits are what a plain job table needs: a statement to add the row, and three for each attempt, which read the row
// and record the attempt's start and end.
func TestJobCostsFewStatements(t *testing.T) {
	onTracedPostgres(t, func(b *testbed, log *statementLog) {
		const count = 10
		// Leave out the polls and sweeps, which don't depend on the number of jobs.
		countTableStatements := func() int {
			return log.count(`rheo_jobs|SAVEPOINT`) - log.count(`ORDER BY run_at, id|`+pollForCancel)
		}
		retryOnce := func(_ context.Context, d *rheo.Delivery, args string) error {
			if args == "retried" && d.Attempt == 1 {
				return errBusy
			}
			return nil
		}
		b.runWork(retryOnce, nil)
		for kind, perJob := range map[string]int{"inserted": 4, "unique": 4, "retried": 7, "appended": 4, "appended unique": 4} {
			log.reset()
			for i := range count {
				event := Export.New("", kind)
				if strings.Contains(kind, "unique") {
					event = jobs.Unique(Export.New(fmt.Sprint(i), kind))
				}
				if strings.Contains(kind, "appended") {
					b.append(event)
				} else {
					b.insert(event, 0)
				}
			}
			must(b.t, b.group.WaitFor(b.t.Context(), rheo.End))
			got := countTableStatements()
			b.t.Logf("%d %s jobs: %d statements", count, kind, got)
			if got < count || got > count*perJob {
				b.t.Errorf("%d %s jobs cost %d statements, want at most %d", count, kind, got, count*perJob)
			}
		}
	})
}

func TestStartLooksUpDeadLettersTogether(t *testing.T) {
	onTracedPostgres(t, func(b *testbed, log *statementLog) {
		const letters = 1000
		b.append(slices.Repeat([]rheo.Event{Export.New("", "")}, letters-1)...)
		stop := b.runWork(func(context.Context, *rheo.Delivery, string) error { return rheo.Reject(errBusy) }, nil)
		last := b.insertNew("last")
		b.awaitGroup(fmt.Sprintf("0 unfinished, %d dead", letters))
		stop()
		b.exec("UPDATE rheo_jobs SET status = 'running', run_at = 9000000000000000 WHERE job_key = 'last'")

		worker := b.app
		b.app = b.openApp()
		log.reset()
		b.run(worker, rheo.Route(worker.handle(Export, succeed, rheo.Policy{})), nil)
		b.awaitJob(last, "failed/1")
		b.t.Log(log.count(""), "statements")
		got := log.count("rheo_jobs")
		if got > letters/20 {
			b.t.Errorf("a start with %d dead letters has sent %d statements to the table", letters, got)
		}
	})
}
