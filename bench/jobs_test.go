package bench

import (
	"context"
	"database/sql"
	"flag"
	"sync"
	"testing"
	"time"

	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/riverdriver/riversqlite"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/jobs"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

var (
	jobsFlag    = flag.Int("jobs", 3000, "jobs in each round of BenchmarkJobs")
	workersFlag = flag.Int("job-workers", 100, "workers in BenchmarkJobs")
)

const jobCallers = 16

// jobQueue is a job table or River, with an empty database.
type jobQueue struct {
	insert func(ctx context.Context) error
	// start runs workers that call handled for each job.
	start func(handled func()) (stop func())
	// isBusy reports whether a job has yet to be saved as finished.
	isBusy func(left *bool) error
}

// BenchmarkJobs inserts jobs one by one from 16 goroutines, and then works off that backlog with empty handlers. The job
// table and River take turns, one round for each op, so run it with -benchtime 3x. It reports the medians.
func BenchmarkJobs(b *testing.B) {
	for _, c := range []struct {
		name                 string
		openTable, openRiver func(*testing.B) *jobQueue
	}{
		{"postgres", openTableOnPostgres, openRiverOnPostgres},
		{"sqlite", openTableOnSQLite, openRiverOnSQLite},
	} {
		b.Run(c.name, func(b *testing.B) {
			speeds := make(map[string][]float64)
			measure := func(prefix string, q *jobQueue) {
				speeds[prefix+"inserts/s"] = append(speeds[prefix+"inserts/s"], q.measureInserts(b))
				speeds[prefix+"jobs/s"] = append(speeds[prefix+"jobs/s"], q.measureWork(b))
			}
			for b.Loop() {
				measure("", c.openTable(b))
				measure("River-", c.openRiver(b))
			}
			b.ReportMetric(0, "ns/op")
			for unit, values := range speeds {
				b.ReportMetric(middleOf(values), unit)
			}
		})
	}
}

func (q *jobQueue) measureInserts(b *testing.B) float64 {
	b.Helper()
	var callers sync.WaitGroup
	start := time.Now()
	for caller := range jobCallers {
		callers.Go(func() {
			for i := caller; i < *jobsFlag; i += jobCallers {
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
	return float64(*jobsFlag) / time.Since(start).Seconds()
}

func (q *jobQueue) measureWork(b *testing.B) float64 {
	b.Helper()
	var handled sync.WaitGroup
	handled.Add(*jobsFlag)
	start := time.Now()
	defer q.start(handled.Done)()
	handled.Wait()
	mustWork(b, pollWhile(b.Context(), q.isBusy))
	return float64(*jobsFlag) / time.Since(start).Seconds()
}

func openJobDatabase(b *testing.B) *database {
	b.Helper()
	url := testservers.OwnPostgres(b, "fsync=on", "synchronous_commit=on").URL("postgres")
	db, err := openDatabase(b.Context(), func(context.Context) (string, error) { return url, nil })
	mustWork(b, err)
	b.Cleanup(func() { mustWork(b, db.Close()) })
	return db
}

func openJobFile(b *testing.B) *sql.DB {
	b.Helper()
	db, err := Modernc.open(b.TempDir())
	mustWork(b, err)
	b.Cleanup(func() { mustWork(b, db.Close()) })
	return db
}

func openTableOnPostgres(b *testing.B) *jobQueue {
	b.Helper()
	db := openJobDatabase(b)
	store := pgstore.New(db.pool, nil)
	b.Cleanup(func() { mustWork(b, store.Close()) })
	mustWork(b, store.EnsureSchema(b.Context()))
	return openTable(b, store, pgstore.NewTransactor(db.pool))
}

func openTableOnSQLite(b *testing.B) *jobQueue {
	b.Helper()
	db := openJobFile(b)
	db.SetMaxIdleConns(10)
	store := sqlitestore.New(db, nil)
	b.Cleanup(func() { mustWork(b, store.Close()) })
	mustWork(b, store.EnsureSchema(b.Context()))
	return openTable(b, store, sqlitestore.NewTransactor(db))
}

var benchJob = rheo.NewType[riverArgs]("event")

func openTable[X any](b *testing.B, store rheo.Store, txs rheo.Transactor[X]) *jobQueue {
	b.Helper()
	stream, err := rheo.New(store, &rheo.Options{Logger: discardLogs()}).EnsureStream(b.Context(), "jobs", nil)
	mustWork(b, err)
	group, err := stream.EnsureGroup(b.Context(), "workers", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	mustWork(b, err)
	table, err := jobs.New(b.Context(), group, txs, nil)
	mustWork(b, err)
	return &jobQueue{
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

func openRiverOnPostgres(b *testing.B) *jobQueue {
	b.Helper()
	return openRiver(b, riverpgxv5.New(openJobDatabase(b).pool))
}

func openRiverOnSQLite(b *testing.B) *jobQueue {
	b.Helper()
	db := openJobFile(b)
	db.SetMaxOpenConns(1) // as the driver's documentation advises
	return openRiver(b, riversqlite.New(db))
}

func openRiver[X any](b *testing.B, driver riverdriver.Driver[X]) *jobQueue {
	b.Helper()
	migrator, err := rivermigrate.New(driver, &rivermigrate.Config{Logger: discardLogs()})
	mustWork(b, err)
	_, err = migrator.Migrate(b.Context(), rivermigrate.DirectionUp, nil)
	mustWork(b, err)
	writer, err := river.NewClient(driver, &river.Config{Logger: discardLogs()})
	mustWork(b, err)
	return &jobQueue{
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
