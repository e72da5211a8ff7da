// Package jobs adds a job table to a group on PostgreSQL, MySQL, MariaDB or SQLite. Each job gets a row with its
// status, attempt and result, so that you can list jobs, cancel them before or while they run, and make them unique
// until they have finished.
//
//	table, err := jobs.New(ctx, workers, txs, nil)
//	...
//	id, isNew, err := table.Insert(ctx, jobs.Unique(Download.New(videoID, video)), 0)
//	...
//	handler := rheo.Route(jobs.Handle(table, Download, download, rheo.Policy{MaxAttempts: 5}))
//	err = table.Run(ctx, handler, nil)
//
// See docs/guides/job-patterns.md in the repository for a guide.
//
// # Guarantees
//
// These hold with any number of processes, and through crashes, lost leases and outages of the database:
//
//   - No job is lost. It runs until it has succeeded, failed for good or been cancelled. As with any event, it can run
//     twice after a crash or a lost lease.
//   - Once a job has finished, its status agrees with what its handler did, and it runs again only if it has failed and
//     you redrive or replay it. The result of a handler that has lost its lease may not count.
//   - A unique job never runs beside its twin, except in a handler that has lost its lease.
//
// # Jobs whose events are gone
//
// A job's event can disappear before the job has finished, if you seek past it, discard it, cancel its scheduled event
// or erase it without the table, or if retention removes it. The table's consumer looks for such jobs in the background,
// marks them as [Failed], and so frees their keys. That takes at least ten seconds, and ten more for each older job
// that has the same status and is healthy. If the event is replayed later, the job runs.
package jobs

// # Changing the source
//
// Rheo decides when a job runs, and the row records how it went. Two rules keep them in agreement:
//
//   - An event is acknowledged only after its row has finished. If the process crashes in between, the redelivery finds
//     the finished row and does nothing.
//   - Each start and each save gives the row a new random version, and a save succeeds only if the row still has the
//     version of its run. A handler that has lost its lease therefore can't overwrite the run that has replaced it.
//
// Read insert.go, start.go and handle.go first. A twin is another job with the same unique key (unique.go). The SQL is
// in the sql directory. The table is never migrated, so all statements must work on existing tables. The tests need
// drivers, and are in internal/tests/jobstest.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/storehook"
)

// Options configures a [Table].
type Options struct {
	// Table is the name of the SQL table. On PostgreSQL and MySQL it may include a schema, as in "work.jobs". Default:
	// "rheo_jobs".
	Table string
}

func (o *Options) tableName() string {
	const defaultName = "rheo_jobs"
	if o == nil {
		return defaultName
	}
	return cmp.Or(o.Table, defaultName)
}

// Table manages the jobs of one queue, which is a stream with a group. X is your transaction type. Create one with
// [New]. It is safe for concurrent use.
//
// Queues can share a SQL table. Get, List, Cancel, CancelKey and RemoveOld then cover the jobs of all of them.
type Table[X any] struct {
	queue *queue
	txs   rheo.Transactor[X]
}

// queue is the part of a Table that doesn't depend on the transaction type.
type queue struct {
	db      *database
	group   *rheo.Group
	stream  *rheo.Stream
	process string
	logger  *slog.Logger

	running  runningJobs
	warnedAt atomic.Int64 // in Unix seconds
}

// New returns the job table for a group, and creates the SQL table if it does not exist. Call it at startup in every
// process that inserts or runs jobs; it is safe for many processes to do so at once. If you create the table with your
// own migration tool (see [Schema]), New needs no right to create tables.
//
// Unless you have chosen an ordering for the group, New changes it to [rheo.OrderingNone], so that jobs with the same
// key run in parallel.
//
// The transactor must be on the store's database, and the table runs its own statements on the transactor's pool. On a
// store other than pgstore, mysqlstore and sqlitestore, New returns [rheo.ErrUnsupported].
func New[X any](ctx context.Context, group *rheo.Group, txs rheo.Transactor[X], options *Options) (*Table[X], error) {
	q, err := openQueue(ctx, group, txs, options.tableName())
	if err != nil {
		return nil, explainError("set up the job table", err, rheo.ErrUnavailable)
	}
	return &Table[X]{queue: q, txs: txs}, nil
}

func openQueue[X any](ctx context.Context, group *rheo.Group, txs rheo.Transactor[X], name string) (*queue, error) {
	if group == nil || txs == nil {
		return nil, fmt.Errorf("%w: New needs a group and a transactor, but one of them is nil; "+
			"jobs can be kept only on PostgreSQL, MySQL, MariaDB and SQLite", rheo.ErrInvalid)
	}
	var pool pool
	err := retryContention(ctx, func() error {
		return txs.Run(ctx, func(tx X) (err error) {
			// Without events, AppendTx only checks that the store accepts the transaction.
			if err := group.Stream().AppendTx(ctx, txs.Tx(tx)); err != nil {
				return err
			}
			_, pool, err = openTx(txs.Tx(tx))
			return err
		})
	})
	if errors.Is(err, rheo.ErrUnsupported) {
		return nil, fmt.Errorf("%w: jobs need the store pgstore, mysqlstore or sqlitestore, and a transactor on its database "+
			"from rheo.NewTransactor or the store's NewTransactor", rheo.ErrUnsupported)
	}
	if err != nil {
		return nil, err
	}
	db, err := openDatabase(ctx, pool, name)
	if err != nil {
		return nil, err
	}
	q := &queue{db: db, group: group, stream: group.Stream()}
	logger, process := rheohook.Jobs.Describe(q.stream.Client())
	q.logger = logger.With(slog.String("stream", q.stream.Name()), slog.String("group", group.Name()))
	q.process = process
	if err := db.ensureTable(ctx); err != nil {
		return nil, err
	}
	return q, removeDefaultOrdering(ctx, group)
}

// removeDefaultOrdering lets the jobs of one key run in parallel, unless somebody has chosen an ordering.
func removeDefaultOrdering(ctx context.Context, group *rheo.Group) error {
	info, err := group.Info(ctx)
	if err == nil && info.HasDefaultOrdering {
		err = group.SetOrdering(ctx, rheo.OrderingNone)
	}
	// A process that only inserts jobs may start before the group exists, or lack the rights. A worker then does this.
	if errors.Is(err, rheo.ErrNotFound) || errors.Is(err, rheo.ErrRefused) {
		return nil
	}
	return err
}

// Stream returns the queue's stream, for example to call [rheo.Stream.Repeat] for a periodic job.
func (t *Table[X]) Stream() *rheo.Stream { return t.queue.stream }

// NewConsumer is like [rheo.NewConsumer] for the table's group. Use it to run several queues with [rheo.RunAll].
//
// While the consumer runs, it also finishes the jobs whose handlers don't learn of their end, such as a job that keeps
// crashing its process or that an operator has given up.
func (t *Table[X]) NewConsumer(handler rheo.Handler, options *rheo.ConsumerOptions) *rheo.Consumer {
	var marked rheo.Handler // stays nil if handler is, so that the consumer reports the mistake
	if handler != nil {
		marked = func(ctx context.Context, d *rheo.Delivery) error {
			hasRow := new(atomic.Bool)
			watched, isIgnored := storehook.WatchIgnored(context.WithValue(ctx, consumerKey{}, hasRow))
			err := handler(watched, d)
			if err != nil || hasRow.Load() {
				return err
			}
			if isIgnored.Load() {
				return t.queue.handleJob(ctx, d, markIgnored)
			}
			if t.queue.isInserted(d.ID) {
				t.queue.warn(ctx, "a job has ended without jobs.Handle, so it can't be cancelled and its row is out of date",
					fmt.Errorf("%w: register the type %q with jobs.Handle", rheo.ErrInvalid, d.Type))
			}
			return nil
		}
	}
	consumer := rheo.NewConsumer(t.queue.group, marked, options)
	rheohook.Jobs.SetCompanion(consumer, t.queue.keepReconciling, t.queue.reconcileAfterDrain)
	return consumer
}

// consumerKey marks the contexts of the handlers that a table's consumer calls. Its value is an *atomic.Bool, which the
// handlers from Handle set.
type consumerKey struct{}

// Run runs the table's consumer until ctx is cancelled; see [Table.NewConsumer] and [rheo.Consumer.Run].
func (t *Table[X]) Run(ctx context.Context, handler rheo.Handler, options *rheo.ConsumerOptions) error {
	return t.NewConsumer(handler, options).Run(ctx)
}

// jobID makes an event's ID start with the stream's name, because two queues can have events with the same ID.
func (q *queue) jobID(eventID string) string {
	prefix := q.stream.Name() + "/"
	if strings.HasPrefix(eventID, prefix) {
		return eventID
	}
	return prefix + eventID
}

// warn logs at most once a minute, because an outage makes every job fail in the same way.
func (q *queue) warn(ctx context.Context, message string, err error) {
	now := time.Now().Unix()
	last := q.warnedAt.Load()
	if ctx.Err() == nil && now-last >= 60 && q.warnedAt.CompareAndSwap(last, now) {
		q.logger.LogAttrs(ctx, slog.LevelWarn, message, slog.String("table", q.db.name), slog.Any("error", err))
	}
}
