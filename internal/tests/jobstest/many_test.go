package jobstest_test

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/observe"
)

// watchedTx calls a function before each statement.
type watchedTx struct {
	*sql.Tx
	before func(statement string)
}

func (tx watchedTx) ExecContext(ctx context.Context, statement string, args ...any) (sql.Result, error) {
	tx.before(statement)
	return tx.Tx.ExecContext(ctx, statement, args...)
}

func (tx watchedTx) QueryContext(ctx context.Context, statement string, args ...any) (*sql.Rows, error) {
	tx.before(statement)
	return tx.Tx.QueryContext(ctx, statement, args...)
}

func (tx watchedTx) QueryRowContext(ctx context.Context, statement string, args ...any) *sql.Row {
	tx.before(statement)
	return tx.Tx.QueryRowContext(ctx, statement, args...)
}

// bulkQueue is the testbed's queue with two more priorities, and transactions of database/sql.
type bulkQueue struct {
	*jobs.Table[rheo.SQLExecutor]
	b *testbed
}

func (b *testbed) openBulkQueue() *bulkQueue {
	b.t.Helper()
	begin := func(ctx context.Context, options *sql.TxOptions) (rheo.SQLExecutor, error) {
		return b.db.BeginTx(ctx, options)
	}
	options := &jobs.Options{Priorities: []jobs.Priority{jobs.High, jobs.Low}}
	table, err := jobs.Open(b.t.Context(), b.Stream().Client(), rheo.NewTransactor(b.db, begin, nil), "jobs", options)
	must(b.t, err)
	return &bulkQueue{table, b}
}

func (q *bulkQueue) begin(level sql.IsolationLevel) *sql.Tx {
	q.b.t.Helper()
	tx, err := q.b.db.BeginTx(q.b.t.Context(), &sql.TxOptions{Isolation: level})
	must(q.b.t, err)
	q.b.t.Cleanup(func() { _ = tx.Rollback() }) // it has usually ended
	return tx
}

func (q *bulkQueue) insertIn(tx rheo.SQLExecutor, requests []jobs.Request) []jobs.Inserted {
	q.b.t.Helper()
	inserted, err := q.InsertManyTx(q.b.t.Context(), tx, requests)
	must(q.b.t, err)
	return inserted
}

// insert uses a transaction of its own.
func (q *bulkQueue) insert(requests []jobs.Request) []jobs.Inserted {
	q.b.t.Helper()
	inserted, err := q.InsertMany(q.b.t.Context(), requests)
	must(q.b.t, err)
	return inserted
}

// runAll drains the queue, and returns the IDs of the jobs that ran.
func (q *bulkQueue) runAll() (ids []string) {
	q.b.t.Helper()
	var mu sync.Mutex
	handler := jobs.Handle(q.Table, Export, func(_ context.Context, d *rheo.Delivery, _ string) error {
		mu.Lock()
		defer mu.Unlock()
		ids = append(ids, d.ID)
		return nil
	}, rheo.Policy{})
	_, err := q.NewConsumer(rheo.Route(handler), &rheo.ConsumerOptions{Concurrency: 50}).Drain(q.b.t.Context())
	must(q.b.t, err)
	return ids
}

// requestUnique returns a unique job for each key.
func requestUnique(keys ...string) (requests []jobs.Request) {
	for _, key := range keys {
		requests = append(requests, jobs.Request{Event: unique(key)})
	}
	return requests
}

func requestOrdinary(count int, at time.Time) []jobs.Request {
	return slices.Repeat([]jobs.Request{{Event: Export.New("", "args"), At: at}}, count)
}

func numberKeys(prefix string, count int) (keys []string) {
	for i := range count {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

func listNewIDs(inserted []jobs.Inserted) (ids []string) {
	for _, job := range inserted {
		if job.IsNew {
			ids = append(ids, job.ID)
		}
	}
	return ids
}

func expectSameIDs(t *testing.T, got, want []string) {
	t.Helper()
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("got %d jobs, want %d, or their IDs differ", len(got), len(want))
	}
}

// withOtherDriver returns a testbed whose transactions use lib/pq, prepared statements on MySQL, or go-sqlite3.
func (b *testbed) withOtherDriver() *testbed {
	b.t.Helper()
	driver := b.kind
	url := b.url
	if isSQLite(url) {
		driver = "sqlite3"
		url += "?_txlock=immediate&_busy_timeout=60000"
		b.close() // two SQLite libraries in one process must not share a file
	}
	db, err := sql.Open(driver, url)
	must(b.t, err)
	storeDB := db
	if isPostgres(url) {
		storeDB = b.db
	}
	other := *b
	other.app = b.keep(startApp(b.t.Context(), db, newStore(b.url, storeDB), rheo.NewTransactor(db, db.BeginTx, nil), nil, func() {}))
	return &other
}

func TestManyJobsOfEveryKind(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		q := b.openBulkQueue()
		queued := b.insertNew("queued")
		urgent := q.insert([]jobs.Request{{Event: jobs.WithPriority(unique("urgent"), jobs.High)}})[0].ID
		cancelled := b.insertNew("cancelled")
		b.cancel(cancelled)
		later := time.Now().Add(time.Hour).Truncate(time.Microsecond)
		requests := []jobs.Request{
			{Event: Export.New("plain", "")},
			{Event: unique("new")},
			{Event: jobs.WithPriority(unique("queued"), jobs.Low)},
			{Event: Export.New("delayed", ""), At: later},
			{Event: jobs.WithPriority(unique("new"), jobs.High), At: later},
			{Event: unique("urgent")},
			{Event: jobs.WithPriority(unique("cancelled"), jobs.Low)},
			{Event: jobs.WithPriority(unique("delayed"), jobs.High), At: later},
			{Event: Export.New("queued", "")},
		}
		tx := q.begin(sql.LevelDefault)
		inserted := q.insertIn(tx, requests)
		must(t, tx.Commit())

		twins := map[int]string{2: queued, 4: inserted[1].ID, 5: urgent}
		due := []string{queued, urgent}
		for i, request := range requests {
			if twins[i] != "" {
				expect(t, inserted[i], jobs.Inserted{ID: twins[i]})
				continue
			}
			expect(t, inserted[i].IsNew, true)
			job, err := q.Get(t.Context(), inserted[i].ID)
			must(t, err)
			expect(t, job.Key, request.Event.Key)
			expect(t, job.RunAt.Equal(later), !request.At.IsZero())
			if request.At.IsZero() {
				due = append(due, job.ID)
			}
		}
		expectSameIDs(t, q.runAll(), due)
		expect(t, b.count("rheo_jobs WHERE status = 'queued'"), 2)
		expect(t, b.count("rheo_scheduled"), 2)
		b.expectKeyTaken("delayed", inserted[7].ID)
	})
}

// The rows of many jobs have their own statements, which must agree with that of a single job.
func TestManyJobsHaveTheSameRowsAsOne(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		test := func(b *testbed) {
			t := b.t
			q := b.openBulkQueue()
			var requests []jobs.Request
			for i, text := range []string{"", "007", "null", "a'?$1\\\"\n\x1b[0m", "<aná>\u2028🙂", strings.Repeat("k", 1024)} {
				event := Export.New(text, text+strings.Repeat("x", i*20_000))
				event.Metadata = map[string]string{"note": text}
				event.Timestamp = time.Unix(1e9, 0)
				requests = append(requests, jobs.Request{Event: event}, jobs.Request{Event: jobs.WithPriority(jobs.Unique(event), jobs.Low)})
			}
			requests = append(requests, jobs.Request{Event: rheo.Event{Type: "number", Payload: []byte("1.50"), Timestamp: time.Unix(0, 0)}})
			tx := q.begin(sql.LevelDefault)
			inserted := q.insertIn(tx, requests)
			must(t, tx.Commit())
			for i, request := range requests {
				got := b.describeRow(inserted[i].ID)
				b.exec("DELETE FROM rheo_jobs WHERE id = '" + inserted[i].ID + "'")
				id, _, err := q.Insert(t.Context(), request.Event, 0)
				must(t, err)
				if got != b.describeRow(id) {
					t.Errorf("job %d has the row %.500q, want %.500q", i, got, b.describeRow(id))
				}
			}
			b.exec("DELETE FROM rheo_jobs")
		}
		test(b)
		test(b.withOtherDriver())
	})
}

// describeRow returns the columns of a job's row, apart from its ID and the time of its insert.
func (b *testbed) describeRow(id string) string {
	b.t.Helper()
	rows, err := b.db.QueryContext(b.t.Context(), "SELECT * FROM rheo_jobs WHERE id = '"+id+"'")
	must(b.t, err)
	defer rows.Close()
	columns, err := rows.Columns()
	must(b.t, err)
	values := make([]sql.NullString, len(columns))
	targets := make([]any, len(columns))
	for i := range values {
		targets[i] = &values[i]
	}
	expect(b.t, rows.Next(), true)
	must(b.t, rows.Scan(targets...))
	for i, column := range columns {
		if column == "id" || column == "run_at" || column == "updated_at" {
			values[i].String = fmt.Sprint(len(values[i].String))
		}
	}
	return fmt.Sprint(values)
}

// appendLog records the size of each append in a transaction.
type appendLog struct{ counts []int }

func (*appendLog) Start(ctx context.Context, _ observe.Operation) context.Context { return ctx }
func (*appendLog) Notice(context.Context, observe.Notice)                         {}

func (l *appendLog) End(_ context.Context, operation observe.Operation, result observe.Result) {
	if operation.Name == observe.OperationAppendTx {
		l.counts = append(l.counts, result.Count)
	}
}

func TestManyJobsMakeOneAppendForEachTenThousand(t *testing.T) {
	tier.Ordinary(t)
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		log := new(appendLog)
		b.app = b.keep(openApp(t.Context(), b.url, &rheo.Options{Observer: log}))
		inserted := b.openBulkQueue().insert(requestOrdinary(10_002, time.Time{}))
		expect(t, fmt.Sprint(log.counts), "[10000 2]")
		expect(t, b.count("rheo_jobs"), len(inserted))
		events, err := rheo.Collect(b.Stream().Query(t.Context(), rheo.Filter{}, nil))
		must(t, err)
		if !slices.EqualFunc(events, inserted, func(e rheo.Event, job jobs.Inserted) bool { return e.ID == job.ID }) {
			t.Errorf("the log has %d events, which aren't the %d jobs in their order", len(events), len(inserted))
		}
	})
}

func TestManyJobsTakeFewStatements(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		const count = 1000
		q := b.openBulkQueue()
		uniques := requestUnique(numberKeys("", count)...)
		measure := func(kind string, requests []jobs.Request, wantNew int) {
			statements := 0
			tx := watchedTx{q.begin(sql.LevelDefault), func(string) { statements++ }}
			expect(b.t, len(listNewIDs(q.insertIn(tx, requests))), wantNew)
			must(b.t, tx.Commit())
			b.t.Logf("%d %s jobs: %d statements", count, kind, statements)
			if statements == 0 || statements > count/15 {
				b.t.Errorf("%d %s jobs took %d statements", count, kind, statements)
			}
		}
		measure("ordinary", requestOrdinary(count, time.Time{}), count)
		measure("delayed", requestOrdinary(count, time.Now().Add(time.Hour)), count)
		measure("unique", uniques, count)
		measure("duplicate", uniques, 0)
		b.exec("UPDATE rheo_jobs SET status = 'running'")
		measure("running", uniques, 0)
		b.exec("UPDATE rheo_jobs SET status = 'succeeded', unique_key = NULL")
		measure("repeated", uniques, count)
		measure("duplicate", uniques, 0)
	})
}

// Together, the payloads exceed MariaDB's default max_allowed_packet.
func TestManyLargeJobs(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		q := b.openBulkQueue()
		args := strings.Repeat("x", 700_000)
		var requests []jobs.Request
		for i := range 20 {
			event := Export.New(fmt.Sprint(i), args)
			requests = append(requests, jobs.Request{Event: event}, jobs.Request{Event: jobs.Unique(event), At: time.Now().Add(time.Hour)})
		}
		expect(b.t, len(listNewIDs(q.insert(requests))), 40)
		expect(b.t, b.count(fmt.Sprint("rheo_jobs WHERE length(args) = ", len(args)+2)), 40)
		expect(b.t, b.count("rheo_scheduled"), 20)
		b.awaitGroup("20 unfinished, 0 dead")
	})
}

func TestManyJobsAreAllOrNothing(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		q := b.openBulkQueue()
		valid := slices.Concat(requestOrdinary(1200, time.Time{}), requestUnique("a", "b"), requestOrdinary(2, time.Now().Add(time.Hour)))
		tx := q.begin(sql.LevelDefault)
		_, err := q.InsertManyTx(t.Context(), tx, slices.Concat(valid, requestUnique("bad\x00key"), valid))
		expectError(t, err, rheo.ErrInvalid, "job 1205 of 2409")
		must(t, tx.Commit())

		tx = q.begin(sql.LevelDefault)
		q.insertIn(tx, valid)
		must(t, tx.Rollback())

		expect(t, b.count("rheo_jobs")+b.count("rheo_scheduled"), 0)
		b.awaitGroup("0 unfinished, 0 dead")
		expect(t, len(listNewIDs(q.insert(valid))), len(valid))
	})
}

// No consumer is running, so the events have yet to reach the log.
func TestManyJobsCanBeCancelledAtOnce(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		q := b.openBulkQueue()
		kept := requestOrdinary(3, time.Time{})
		inserted := q.insert(slices.Concat(kept, kept, requestUnique("a", "b"), requestOrdinary(2, time.Now().Add(time.Hour))))
		for _, job := range inserted[len(kept):] {
			expect(t, b.record(job.ID).Status, jobs.Queued)
			expect(t, b.cancel(job.ID), true)
		}
		b.removeOld(0) // which must keep the rows whose events can still be delivered
		expectSameIDs(t, q.runAll(), listNewIDs(inserted[:len(kept)]))
		expect(t, b.count("rheo_jobs WHERE status = 'cancelled'"), len(inserted)-len(kept))
	})
}

func TestManyJobsNoticeADeletedStream(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		q := b.openBulkQueue()
		requests := slices.Concat(requestOrdinary(2, time.Time{}), requestUnique("a", "b"))
		for _, name := range []string{"jobs:high", "jobs:low", "jobs"} {
			must(t, b.Stream().Client().Stream(name).Delete(t.Context()))
		}
		tx := q.begin(sql.LevelDefault)
		_, err := q.InsertManyTx(t.Context(), tx, requests)
		expectError(t, err, rheo.ErrNotFound, "")
		must(t, tx.Commit())
		expect(t, b.count("rheo_jobs"), 0)

		b.ensureWorkers(b.Stream().Client(), "jobs")
		inserted := q.insert(requests)
		recreated := b.withGroup(b.group, nil)
		for _, job := range inserted {
			expect(t, recreated.describe(job.ID), "queued/0")
		}
		expect(t, b.count("rheo_jobs"), len(requests))
	})
}

// awaitLockWaits waits until that many connections are waiting for a job's key.
func (b *testbed) awaitLockWaits(count int) {
	b.t.Helper()
	waiting := "pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
	if b.kind == "mysql" {
		waiting = "information_schema.processlist WHERE db = database() AND id <> connection_id() AND info LIKE '%ON DUPLICATE KEY%'"
	}
	waitFor(b.t, fmt.Sprint(count), func() string { return fmt.Sprint(b.count(waiting)) })
}

func TestManyJobsLockOnlyTheTwinsThatAreNotRunning(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		t := b.t
		q := b.openBulkQueue()
		worker := b.openApp()
		stop := b.run(worker, b.newHandler(worker, rheo.Policy{}), nil)
		running := b.nextCall(b.insertNew("running"))
		tx := q.begin(sql.LevelDefault)
		expect(t, q.insertIn(tx, requestUnique("running", "new"))[0], jobs.Inserted{ID: running.ID})
		running.ends <- func(ctx context.Context) error { return worker.completeInTx(ctx, running.Delivery, "") }
		b.awaitJob(running.ID, "succeeded/1")
		must(t, tx.Rollback())
		stop()

		queued := b.insertNew("queued")
		tx = q.begin(sql.LevelDefault)
		expect(t, q.insertIn(tx, requestUnique("queued", "new"))[0], jobs.Inserted{ID: queued})
		b.startWorker(rheo.Policy{}, nil)
		b.awaitLockWaits(1)
		expect(t, b.describe(queued), "queued/0")
		must(t, tx.Rollback())
		b.nextCall(queued).end(nil)
	})
}

// The keys are all that the tables have, which tempts MySQL to scan them and to lock the gaps. They fit into one page,
// because InnoDB also locks a gap when it splits a page that has locked rows.
func TestManyJobsBlockNoOtherKey(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		q := b.openBulkQueue()
		tx := q.begin(sql.LevelRepeatableRead)
		for _, count := range []int{4, 4, 40, 40} {
			q.insertIn(tx, requestUnique(numberKeys("", count)...))
		}
		other := q.begin(sql.LevelDefault)
		q.insertIn(other, requestUnique(numberKeys("other", 20)...))
		must(b.t, other.Commit())
		must(b.t, tx.Commit())
		expect(b.t, b.count("rheo_jobs"), 60)
	})
}

func TestTwinThatStartsDuringManyInsertsIsNotBlocked(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		q := b.openBulkQueue()
		id := b.insertNew("alice")
		var running *call
		tx := watchedTx{q.begin(sql.LevelDefault), func(statement string) {
			if running == nil && strings.Contains(statement, "INSERT INTO") {
				b.startWorker(rheo.Policy{}, nil)
				running = b.nextCall(id)
			}
		}}
		inserted := q.insertIn(tx, requestUnique("alice", "bob"))
		expect(b.t, inserted[0], jobs.Inserted{ID: id})
		running.end(nil)
		b.awaitJob(id, "succeeded/1")
		must(b.t, tx.Commit())
		b.nextCall(inserted[1].ID).end(nil)
	})
}

// The transaction has its snapshot before the twins are inserted, started or finished.
func TestManyDuplicatesAtEachIsolationLevel(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		t := b.t
		q := b.openBulkQueue()
		for _, level := range []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable} {
			key := func(name string) string { return fmt.Sprint(level, name) }
			old := b.insertNew(key("old"))
			started := b.insertNew(key("started"))
			finished := b.insertNew(key("finished"))
			tx := q.begin(level)
			must(t, tx.QueryRowContext(t.Context(), "SELECT count(*) FROM rheo_streams").Scan(new(int)))
			recent := q.insert(requestUnique(numberKeys(key("recent"), 100)...))
			b.exec("UPDATE rheo_jobs SET status = 'running' WHERE id = '" + started + "'")
			b.cancel(finished)
			own := q.insertIn(tx, requestUnique(key("own")))[0].ID

			statements := 0
			keys := append(numberKeys(key("recent"), 100), key("old"), key("started"), key("own"), key("finished"), key("new"))
			inserted := q.insertIn(watchedTx{tx, func(string) { statements++ }}, requestUnique(keys...))
			must(t, tx.Commit())
			for i, twin := range append(listNewIDs(recent), old, started, own) {
				expect(t, inserted[i], jobs.Inserted{ID: twin})
			}
			expect(t, len(listNewIDs(inserted)), 2)
			if statements > 30 {
				t.Errorf("%v: the duplicates took %d statements", level, statements)
			}
		}
		expect(t, b.count("rheo_jobs"), 3*106)
		b.awaitGroup("318 unfinished, 0 dead")
	})
}

// Another connection still sees the job with its key.
func TestJobInsertsItsSuccessorAmongMany(t *testing.T) {
	onDatabases(t, []string{"postgres", "mysql"}, func(b *testbed) {
		t := b.t
		q := b.openBulkQueue()
		id := b.insertNew("alice")
		handler := jobs.Handle(q.Table, Export, func(ctx context.Context, _ *rheo.Delivery, _ string) error {
			tx := q.begin(sql.LevelRepeatableRead)
			must(t, q.CompleteTx(ctx, tx))
			later := time.Now().Add(time.Hour)
			recent := b.insert(unique("bob"), time.Hour)
			inserted := q.insertIn(tx, []jobs.Request{{Event: unique("alice"), At: later}, {Event: unique("bob"), At: later}})
			expect(t, inserted[0].IsNew, true)
			expect(t, inserted[1], jobs.Inserted{ID: recent})
			return tx.Commit()
		}, rheo.Policy{})
		_, err := q.NewConsumer(rheo.Route(handler), nil).Drain(t.Context())
		must(t, err)
		expect(t, b.describe(id), "succeeded/1")
		expect(t, b.count("rheo_jobs WHERE status = 'queued'"), 2)
	})
}

// The calls use your transactions, because Rheo would repeat its own after a deadlock.
func TestOverlappingCallsNeverDeadlock(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		q := b.withPool("", 0).openBulkQueue() // at REPEATABLE READ, finding a recent twin takes a second connection
		var runs, added atomic.Int64
		worker := b.openApp()
		b.run(worker, rheo.Route(worker.handle(Export, func(context.Context, *rheo.Delivery, string) error {
			runs.Add(1)
			return nil
		}, rheo.Policy{})), &rheo.ConsumerOptions{Concurrency: 20})
		var callers sync.WaitGroup
		for _, level := range slices.Repeat([]sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead}, 2) {
			if isSQLite(b.url) {
				level = sql.LevelDefault
			}
			callers.Go(func() {
				for round := range 4 {
					keys := append(numberKeys("shared", 200), numberKeys(fmt.Sprint(round, "-"), 200)...)
					rand.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
					tx := q.begin(level)
					inserted, err := q.InsertManyTx(t.Context(), tx, requestUnique(keys[:300]...))
					expect(t, err, nil)
					expect(t, tx.Commit(), nil)
					added.Add(int64(len(listNewIDs(inserted))))
				}
			})
		}
		callers.Wait()
		b.awaitGroup("0 unfinished, 0 dead")
		expect(t, runs.Load(), added.Load())
		expect(t, b.count("rheo_jobs"), int(added.Load()))
	})
}
