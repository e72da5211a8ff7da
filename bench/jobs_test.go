package bench

import (
	"context"
	"database/sql"
	"flag"
	"io"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/riverdriver/riversqlite"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/bench/internal/cputime"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

var (
	jobsFlag    = flag.Int("jobs", 20_000, "jobs in the backlog of BenchmarkJobs")
	workersFlag = flag.Int("job-workers", 100, "workers in BenchmarkJobs")
)

const (
	jobCallers    = 16
	singleInserts = 3000
	jobsInOneCall = 10_000
)

// jobQueue is Rheo or River, with an empty database.
type jobQueue struct {
	insert func(ctx context.Context) error
	// insertMany inserts n jobs with one call in a transaction, and commits. A zero time makes them due at once.
	insertMany func(ctx context.Context, n int, at time.Time) error
	// start runs workers that call handled for each job.
	start func(handled func()) (stop func())
	// isBusy reports whether a job has yet to be saved as finished.
	isBusy  func(left *bool) error
	closers []io.Closer
}

// jobServer opens queues, each of which has a database of its own.
type jobServer struct {
	pid       int // of the process that runs the SQL
	openRheo  func() *jobQueue
	openRiver func() *jobQueue // nil if River doesn't support the database
}

// jobMeasure prepares a queue, and returns the part that is timed together with its number of jobs.
type jobMeasure func(*testing.B, *jobQueue) (count int, run func())

// BenchmarkJobs compares a job queue with River. The two take turns, one round for each op, so run it with -benchtime 3x.
// It reports the medians, and the median of the rounds' ratios. The CPU time is the database's, which on SQLite is that
// of the whole program. Select a database and a measure by name, as in -bench Jobs/postgres/backlog:
//
//	single   16 goroutines insert 3,000 jobs one by one
//	many     one call inserts 10,000 jobs in a transaction
//	delayed  the same, for jobs that are due in an hour
//	backlog  workers with empty handlers work off as many jobs as -jobs says
func BenchmarkJobs(b *testing.B) {
	for _, db := range []struct {
		name  string
		start func(*testing.B) jobServer
	}{{"postgres", startJobsOnPostgres}, {"sqlite", startJobsOnSQLite}, {"mariadb", startJobsOnMariaDB}} {
		b.Run(db.name, func(b *testing.B) {
			b.Run("single", func(b *testing.B) { compareQueues(b, db.start(b), prepareSingleInserts) })
			b.Run("many", func(b *testing.B) { compareQueues(b, db.start(b), prepareOneCall(time.Time{})) })
			b.Run("delayed", func(b *testing.B) { compareQueues(b, db.start(b), prepareOneCall(time.Now().Add(time.Hour))) })
			b.Run("backlog", func(b *testing.B) { compareQueues(b, db.start(b), prepareBacklog) })
		})
	}
}

func compareQueues(b *testing.B, server jobServer, prepare jobMeasure) {
	b.Helper()
	figures := make(map[string][]float64)
	measure := func(prefix string, q *jobQueue) (speed float64) {
		count, run := prepare(b, q)
		cpuBefore := cputime.Measure(server.pid)
		start := time.Now()
		run()
		speed = float64(count) / time.Since(start).Seconds()
		cpu := cputime.Measure(server.pid) - cpuBefore
		figures[prefix+"jobs/s"] = append(figures[prefix+"jobs/s"], speed)
		figures[prefix+"cpu-µs/job"] = append(figures[prefix+"cpu-µs/job"], float64(cpu.Microseconds())/float64(count))
		mustWork(b, closeAll(nil, q.closers...)) // so that vacuuming this database doesn't slow down the next round
		return speed
	}
	for b.Loop() {
		speed := measure("", server.openRheo())
		if server.openRiver != nil {
			figures["times-River"] = append(figures["times-River"], speed/measure("River-", server.openRiver()))
		}
	}
	b.ReportMetric(0, "ns/op")
	for unit, values := range figures {
		b.ReportMetric(middleOf(values), unit)
	}
}

func prepareSingleInserts(b *testing.B, q *jobQueue) (count int, run func()) {
	b.Helper()
	return singleInserts, func() {
		var callers sync.WaitGroup
		for caller := range jobCallers {
			callers.Go(func() {
				for i := caller; i < singleInserts; i += jobCallers {
					if err := q.insert(b.Context()); err != nil {
						b.Error(err)
						return
					}
				}
			})
		}
		callers.Wait()
		if b.Failed() {
			b.FailNow()
		}
	}
}

func prepareOneCall(at time.Time) jobMeasure {
	return func(b *testing.B, q *jobQueue) (count int, run func()) {
		b.Helper()
		mustWork(b, q.insertMany(b.Context(), 2, at)) // opens a connection
		return jobsInOneCall, func() { mustWork(b, q.insertMany(b.Context(), jobsInOneCall, at)) }
	}
}

func prepareBacklog(b *testing.B, q *jobQueue) (count int, run func()) {
	b.Helper()
	for left := *jobsFlag; left > 0; left -= jobsInOneCall {
		mustWork(b, q.insertMany(b.Context(), min(left, jobsInOneCall), time.Time{}))
	}
	return *jobsFlag, func() {
		var handled sync.WaitGroup
		handled.Add(*jobsFlag)
		stop := q.start(handled.Done)
		q.closers = slices.Insert(q.closers, 0, io.Closer(stopper(stop)))
		handled.Wait()
		mustWork(b, pollWhile(b.Context(), q.isBusy))
	}
}

type stopper func()

func (stop stopper) Close() error {
	stop()
	return nil
}

func startJobsOnPostgres(b *testing.B) jobServer {
	b.Helper()
	server := testservers.OwnPostgres(b, "fsync=on", "synchronous_commit=on")
	open := func() *database {
		db, err := openDatabase(b.Context(), func(context.Context) (string, error) { return server.URL("postgres"), nil })
		mustWork(b, err)
		return db
	}
	return jobServer{
		pid: server.PID(),
		openRheo: func() *jobQueue {
			db := open()
			store := pgstore.New(db.pool, nil)
			mustWork(b, store.EnsureSchema(b.Context()))
			return openTable(b, store, pgstore.NewTransactor(db.pool), store, db)
		},
		openRiver: func() *jobQueue {
			db := open()
			return openRiver(b, riverpgxv5.New(db.pool), pgstore.NewTransactor(db.pool), db)
		},
	}
}

func startJobsOnSQLite(b *testing.B) jobServer {
	b.Helper()
	open := func() *sql.DB {
		db, err := Modernc.open(b.TempDir())
		mustWork(b, err)
		return db
	}
	return jobServer{
		pid: os.Getpid(),
		openRheo: func() *jobQueue {
			db := open()
			db.SetMaxIdleConns(10)
			store := sqlitestore.New(db, nil)
			mustWork(b, store.EnsureSchema(b.Context()))
			return openTable(b, store, sqlitestore.NewTransactor(db), store, db)
		},
		openRiver: func() *jobQueue {
			db := open()
			db.SetMaxOpenConns(1) // as the driver's documentation advises
			return openRiver(b, riversqlite.New(db), sqlitestore.NewTransactor(db), db)
		},
	}
}

func startJobsOnMariaDB(b *testing.B) jobServer {
	b.Helper()
	server := testservers.OwnMySQL(b)
	return jobServer{
		pid: server.PID(),
		openRheo: func() *jobQueue {
			db, err := openMySQL(b.Context(), func(context.Context) (string, error) { return server.DSN(""), nil })
			mustWork(b, err)
			store := mysqlstore.New(db.pool, nil)
			mustWork(b, store.EnsureSchema(b.Context()))
			return openTable(b, store, rheo.NewTransactor(db.pool, db.pool.BeginTx, nil), store, db)
		},
	}
}

var benchJob = rheo.NewType[riverArgs]("event")

func openTable[X any](b *testing.B, store rheo.Store, txs rheo.Transactor[X], closers ...io.Closer) *jobQueue {
	b.Helper()
	client := rheo.New(store, &rheo.Options{Logger: discardLogs()})
	table, err := jobs.Open(b.Context(), client, txs, "jobs", nil)
	mustWork(b, err)
	group := client.Stream("jobs").Group("workers")
	return &jobQueue{
		closers: closers,
		insertMany: func(ctx context.Context, n int, at time.Time) error {
			requests := make([]jobs.Request, n)
			for i := range requests {
				requests[i] = jobs.Request{Event: benchJob.New("", riverArgs{Payload: smallPayload}), At: at}
			}
			return txs.Run(ctx, func(tx X) error {
				_, err := table.InsertManyTx(ctx, tx, requests)
				return err
			})
		},
		insert: func(ctx context.Context) error {
			_, _, err := table.Insert(ctx, benchJob.New("", riverArgs{Payload: smallPayload}), 0)
			return err
		},
		start: func(handled func()) func() {
			work := func(context.Context, *rheo.Delivery, riverArgs) error {
				handled()
				return nil
			}
			handler := rheo.Route(jobs.Handle(table, benchJob, work, rheo.Policy{}))
			ctx, cancel := context.WithCancel(b.Context())
			ended := make(chan error, 1)
			go func() { ended <- table.Run(ctx, handler, &rheo.ConsumerOptions{Concurrency: *workersFlag}) }()
			return func() {
				cancel()
				mustWork(b, <-ended)
			}
		},
		isBusy: func(left *bool) error {
			info, err := group.Info(b.Context())
			*left = info.Unfinished > 0
			return err
		},
	}
}

func openRiver[X any](b *testing.B, driver riverdriver.Driver[X], txs rheo.Transactor[X], closers ...io.Closer) *jobQueue {
	b.Helper()
	migrator, err := rivermigrate.New(driver, &rivermigrate.Config{Logger: discardLogs()})
	mustWork(b, err)
	_, err = migrator.Migrate(b.Context(), rivermigrate.DirectionUp, nil)
	mustWork(b, err)
	writer, err := river.NewClient(driver, &river.Config{Logger: discardLogs()})
	mustWork(b, err)
	return &jobQueue{
		closers: closers,
		insertMany: func(ctx context.Context, n int, at time.Time) error {
			params := make([]river.InsertManyParams, n)
			options := &river.InsertOpts{ScheduledAt: at}
			for i := range params {
				params[i] = river.InsertManyParams{Args: riverArgs{Payload: smallPayload}, InsertOpts: options}
			}
			return txs.Run(ctx, func(tx X) error {
				_, err := writer.InsertManyTx(ctx, tx, params)
				return err
			})
		},
		insert: func(ctx context.Context) error {
			_, err := writer.Insert(ctx, riverArgs{Payload: smallPayload}, nil)
			return err
		},
		start: func(handled func()) func() {
			workers := river.NewWorkers()
			river.AddWorker(workers, river.WorkFunc(func(context.Context, *river.Job[riverArgs]) error {
				handled()
				return nil
			}))
			client, err := river.NewClient(driver, &river.Config{
				Logger: discardLogs(), Workers: workers, FetchCooldown: riverCooldown, FetchPollInterval: riverPoll,
				Queues: map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: *workersFlag}},
			})
			mustWork(b, err)
			mustWork(b, client.Start(b.Context()))
			return func() { mustWork(b, client.Stop(b.Context())) }
		},
		isBusy: func(left *bool) error {
			return driver.GetExecutor().QueryRow(b.Context(), "SELECT EXISTS (SELECT 1 FROM river_job WHERE state = 'running')").Scan(left)
		},
	}
}
