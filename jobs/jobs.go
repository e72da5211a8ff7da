// Package jobs runs background jobs on PostgreSQL, MySQL, MariaDB or SQLite. Each job has a row with its status, attempts,
// progress and result. Jobs can be delayed, periodic, unique or urgent, can wait for a batch of others, and can be
// cancelled before or while they run.
//
//	mail, err := jobs.Open(ctx, client, txs, "mail", nil)
//	...
//	id, isNew, err := mail.Insert(ctx, Reset.New(userID, reset), 0)
//	...
//	handler := rheo.Route(Reset.Handle(sendReset).With(rheo.Policy{MaxAttempts: 5}))
//	err = mail.Run(ctx, handler, nil)
//
// To find jobs, see their attempts, and retry or cancel many of them, use an [Admin]. See docs/guides/background-jobs.md
// in the repository for a guide.
//
// # Guarantees
//
// These hold with any number of processes, and through crashes, lost leases and outages of the database:
//
//   - No job is lost. It runs until it has succeeded, failed for good or been cancelled. As with any event, it can run
//     twice after a crash or a lost lease.
//   - Once a job has finished, its status agrees with what its handler did, and it runs again only if you retry it, or if
//     it has failed and you redrive or replay it. The result of a handler that has lost its lease may not count.
//   - A unique job never runs beside its twin, except in a handler that has lost its lease.
//   - The last job of a batch starts only after all members have finished, also when it is retried.
//
// # Jobs whose events are gone
//
// A job's event can disappear before the job has finished, if you seek past it or discard it, or if retention removes
// it. The table's consumer looks for such jobs in the background, marks them as [Failed], and so frees their keys. That
// takes at least ten seconds, and ten more for every 50 older jobs that have the same status and are healthy. If the
// event is replayed later, the job runs.
package jobs

// # Changing the source
//
// Read docs/design/jobs.md first, which follows a job through these files. The rows and their SQL are in
// internal/jobtable, and the store runs that SQL. The tests need drivers, and are in internal/tests/jobstest.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store"
)

// Options configures a [Table].
type Options struct {
	// Table is the name of the SQL table. On PostgreSQL and MySQL it may include a schema, as in "work.jobs". Default:
	// "rheo_jobs". All processes of a queue must name the same table.
	Table string
	// Priorities lists the priorities besides [Normal] with which this process inserts jobs. It works only with [Open].
	// Default: none.
	Priorities []Priority
	// MaxAge is how long succeeded and cancelled jobs are kept, or -1 to keep them forever. It covers each priority that
	// hasn't been given a limit of its own, and works only with [Open]. Once somebody has chosen an age, a program can
	// raise it, but to lower it you need "rheo stream set" or a [rheo.StreamConfig].Revision, so that an old process can't
	// delete your jobs. Default: the queue's present age, which is seven days for a new one.
	MaxAge time.Duration
}

func (o *Options) maxAge() time.Duration {
	if o == nil {
		return 0
	}
	return o.MaxAge
}

func (o *Options) listPriorities() []Priority {
	if o == nil {
		return nil
	}
	return o.Priorities
}

func (o *Options) tableName() string {
	const defaultName = "rheo_jobs"
	if o == nil {
		return defaultName
	}
	return cmp.Or(o.Table, defaultName)
}

// Table is one queue, with all its priorities. X is your transaction type. Create one with [Open] or [New]. It is safe
// for concurrent use.
//
// Its methods never reach the jobs of another queue, even if the two share a SQL table. To work across queues, use an [Admin].
type Table[X any] struct {
	own   *class // that of the normal priority
	queue *queue
	txs   rheo.Transactor[X]
}

func newTable[X any](c *class, txs rheo.Transactor[X]) *Table[X] {
	c.isDeclared = true
	return &Table[X]{own: c, queue: &queue{byPriority: map[Priority]*class{Normal: c}}, txs: txs}
}

// class is one priority of a queue: a stream with its group.
type class struct {
	client storehook.JobClient
	table  *jobtable.Table
	group  *rheo.Group
	stream *rheo.Stream
	logger *slog.Logger

	classOf    string // the name of the table's own stream, unless this is it
	isDeclared bool   // this process may insert into the stream

	// known is the stream as this process last read it. A statement that adds a row checks that it still exists.
	known    atomic.Pointer[jobtable.Stream]
	warnedAt sync.Map // an *atomic.Int64 in Unix seconds for each message

	deciding [64]sync.Mutex // by unique key; see findEarlierTwin
}

// New is like [Open] for a group that you have created yourself, but its table has no priorities and removes no old
// jobs. Both create or upgrade the SQL table. If you do that with your own migration tool (see [Schema]),
// they need no right to create tables.
//
// Unless you have chosen an ordering for the group, New changes it to [rheo.OrderingNone], so that jobs with the same
// key run in parallel.
//
// New records the table with the stream, so that an erasure, the command line and the dashboard find it. The table is in
// the store's database and uses the store's connections, and the transactor must be on the same database. On a store
// other than pgstore, mysqlstore and sqlitestore, New returns [rheo.ErrUnsupported].
func New[X any](ctx context.Context, group *rheo.Group, txs rheo.Transactor[X], options *Options) (*Table[X], error) {
	const action = "set up the job table"
	if group == nil || txs == nil {
		return nil, wrapError(action, fmt.Errorf("%w: New needs a group and a transactor, but one of them is nil; "+
			"jobs can be kept only on PostgreSQL, MySQL, MariaDB and SQLite", rheo.ErrInvalid))
	}
	if len(options.listPriorities()) > 0 {
		return nil, wrapError(action, errkind.Invalidf("Options.Priorities", "works only with jobs.Open"))
	}
	if options.maxAge() != 0 {
		return nil, wrapError(action, errkind.Invalidf("Options.MaxAge", "works only with jobs.Open"))
	}
	c, err := openClass(ctx, group, txs, options.tableName())
	if err != nil {
		return nil, wrapError(action, err)
	}
	return newTable(c, txs), nil
}

// newClass returns a class that has yet to get its table.
func newClass(client storehook.JobClient, group *rheo.Group) *class {
	stream := group.Stream()
	logger := client.Logger.With(slog.String("stream", stream.Name()), slog.String("group", group.Name()))
	return &class{client: client, group: group, stream: stream, logger: logger}
}

func openClass[X any](ctx context.Context, group *rheo.Group, txs rheo.Transactor[X], name string) (*class, error) {
	client := group.Stream().Client()
	described, table, err := locateTable(ctx, client, txs, name)
	if err != nil {
		return nil, err
	}
	c := newClass(described, group)
	if _, err := described.Pool.FindStream(ctx, c.stream.Name()); err != nil {
		return nil, fmt.Errorf("stream %q: %w", c.stream.Name(), err)
	}
	c.table, err = ensureTable(ctx, client, described, table)
	if err != nil {
		return nil, err
	}
	err = c.adoptGroup(ctx)
	return c, err
}

// locateTable prefers the table that the transactor's connections find, whose search_path may differ from the store's. It
// also checks that the transactor works with the store.
func locateTable[X any](ctx context.Context, client *rheo.Client, txs rheo.Transactor[X], name string) (storehook.JobClient, *jobtable.Table, error) {
	described, err := rheohook.Jobs.DescribeClient(client, ctx)
	if err != nil {
		return described, nil, err
	}
	table, err := jobtable.OpenNamed(described.Pool, name)
	if err != nil {
		return described, nil, err
	}
	err = txs.Run(ctx, func(tx X) error {
		bound, err := rheohook.Jobs.BindTx(client, ctx, txs.Tx(tx))
		if err == nil {
			table, err = table.Locate(ctx, bound)
		}
		return err
	})
	if err == nil {
		table, err = table.Locate(ctx, described.Pool)
	} else if errkind.Reason(err) == "ambiguous" { // the driver's own error, which has none of Rheo's kinds
		err = fmt.Errorf("%w: the transactor cannot run a transaction: %w", rheo.ErrUnavailable, err)
	}
	return described, table, err
}

// ensureTable creates or upgrades the table, and gives its unclaimed rows to their streams.
func ensureTable(ctx context.Context, client *rheo.Client, described storehook.JobClient, table *jobtable.Table) (*jobtable.Table, error) {
	table, err := table.Ensure(ctx)
	if err != nil {
		return nil, err
	}
	advice, err := claimRows(ctx, client, described.Pool, table, false)
	for _, text := range advice {
		described.Logger.WarnContext(ctx, text)
	}
	return table, err
}

func (c *class) asRecorded() jobtable.Queue {
	return jobtable.Queue{Name: c.table.Name, Group: c.group.Name(), ClassOf: c.classOf}
}

// refreshStream reads the stream, and makes sure that it records the queue.
func (c *class) refreshStream(ctx context.Context) (*jobtable.Stream, error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	err := c.client.Pool.RecordQueue(ctx, c.stream.Name(), c.asRecorded())
	// A process that only inserts jobs may lack the right. A worker then records the queue.
	if err != nil && !errors.Is(err, rheo.ErrRefused) {
		return nil, err
	}
	stream, err := c.client.Pool.FindStream(ctx, c.stream.Name())
	if err != nil {
		return nil, err
	}
	c.known.Store(stream)
	return stream, nil
}

// adoptGroup records the queue with its stream, and lets the jobs of one key run in parallel unless somebody has chosen
// an ordering.
func (c *class) adoptGroup(ctx context.Context) error {
	if _, err := c.refreshStream(ctx); err != nil {
		return err
	}
	ctx = store.AllowPending(ctx)
	info, err := c.group.Info(ctx)
	if err == nil && info.HasDefaultOrdering {
		err = c.group.SetOrdering(ctx, rheo.OrderingNone)
	}
	// A process that only inserts jobs may start before the group exists, or lack the rights. A worker then does this.
	if errors.Is(err, rheo.ErrNotFound) || errors.Is(err, rheo.ErrRefused) {
		return nil
	}
	return err
}

// Stream returns the queue's stream, which has the jobs of normal priority.
func (t *Table[X]) Stream() *rheo.Stream { return t.own.stream }

// warn logs each message at most once a minute, because an outage makes every job fail in the same way.
func (c *class) warn(ctx context.Context, message string, err error) {
	found, _ := c.warnedAt.LoadOrStore(message, new(atomic.Int64))
	warnedAt := found.(*atomic.Int64)
	now := time.Now().Unix()
	last := warnedAt.Load()
	if ctx.Err() == nil && now-last >= 60 && warnedAt.CompareAndSwap(last, now) {
		c.logger.LogAttrs(ctx, slog.LevelWarn, message, slog.String("table", c.table.Name), slog.Any("error", err))
	}
}

func wrapError(action string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("rheo: %s: %w", action, err)
}
