package storeparts

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store/settings"
)

// A SQL store runs the statements of job tables with the same code as its own, so that they get the same errors,
// reconnection and settings. It provides only the functions that send statements, and this file does the rest.

// The types of package jobtable, which the stores' modules can't import.
type (
	// JobKeeper is the optional interface that the SQL stores implement.
	JobKeeper = jobtable.Keeper
	// JobPool is the result of its method JobPool, which a store gets from [NewJobPool].
	JobPool = jobtable.Pool
	// JobTx is the result of its method JobTx, which a store gets from [NewJobTx].
	JobTx = jobtable.Tx
	// JobLayout describes a store's tables.
	JobLayout = jobtable.Layout
	// JobAccess says what statements do.
	JobAccess = jobtable.Access
	// JobStatement is SQL with its arguments.
	JobStatement = jobtable.Statement
	// JobAlteration is a change to a job table that may be in use.
	JobAlteration = jobtable.Alteration
	// JobSecret is an argument that must not appear in the SQL.
	JobSecret = jobtable.Private
)

// The values of [JobAccess], and the dialects of a [JobLayout].
const (
	ReadingJobs       = jobtable.Reading
	WritingJobsIfOpen = jobtable.WritingIfOpen

	Postgres = jobtable.Postgres
	MySQL    = jobtable.MySQL
	SQLite   = jobtable.SQLite
)

// RunJobsFunc runs statements as [jobtable.Conn.Run] describes.
type RunJobsFunc func(ctx context.Context, access JobAccess, statements ...JobStatement) error

// RunJobTxFunc calls work in a transaction of the store's own, and may call it again after a deadlock.
type RunJobTxFunc func(ctx context.Context, work func(context.Context, JobTx) error) error

// AlterJobsFunc implements [jobtable.Pool.Alter].
type AlterJobsFunc func(ctx context.Context, change JobAlteration) error

// jobConn implements [jobtable.Conn].
type jobConn struct {
	layout     JobLayout
	run        RunJobsFunc
	isSnapshot bool // reads may not see the latest commits
}

func (c *jobConn) Layout() JobLayout { return c.layout }

func (c *jobConn) Run(ctx context.Context, access JobAccess, statements ...JobStatement) error {
	return c.run(ctx, access, statements...)
}

func (c *jobConn) readStream(ctx context.Context, name string) (jobtable.StreamRow, settings.Stream, error) {
	row, isFound, err := jobtable.ReadStream(ctx, c, name)
	if err != nil {
		return row, settings.Stream{}, err
	}
	if !isFound {
		return row, settings.Stream{}, ErrNoStream
	}
	config, err := settings.DecodeStream(row.Settings)
	return row, config, err
}

func (c *jobConn) FindStream(ctx context.Context, name string) (*jobtable.Stream, error) {
	streams, err := c.FindStreams(ctx, name)
	if err != nil || streams[name] == nil {
		return nil, cmp.Or(err, ErrNoStream)
	}
	return streams[name], nil
}

// FindStreams needs one statement, unless it is asked for a priority's stream without that of its queue.
func (c *jobConn) FindStreams(ctx context.Context, names ...string) (map[string]*jobtable.Stream, error) {
	streams, err := c.readStreams(ctx, names...)
	if err != nil {
		return nil, err
	}
	for _, stream := range streams {
		queue := stream.ClassOf()
		found := streams
		if queue != "" && streams[queue] == nil {
			found, err = c.readStreams(ctx, queue)
		}
		if err != nil {
			return nil, err
		}
		if own := found[queue]; own != nil {
			stream.QueueID = own.ID
		}
	}
	return streams, nil
}

func (c *jobConn) readStreams(ctx context.Context, names ...string) (map[string]*jobtable.Stream, error) {
	rows, err := jobtable.ReadStreams(ctx, c, names...)
	if err != nil {
		return nil, err
	}
	streams := make(map[string]*jobtable.Stream)
	for _, row := range rows {
		config, err := settings.DecodeStream(row.Settings)
		if err != nil {
			return nil, err
		}
		var info rheo.StreamInfo
		config.Describe(&info)
		streams[row.Name] = &jobtable.Stream{
			Name: row.Name, ID: Identity(time.UnixMicro(row.CreatedAt), row.ID), Key: row.Key, CreatedAt: row.CreatedAt,
			Partitions: cmp.Or(row.Partitions, config.Partitions), MaxAge: config.MaxAge, Queues: listQueues(&config),
			Inherits: len(info.InheritedLimits) > 0,
		}
	}
	return streams, nil
}

func listQueues(config *settings.Stream) (queues []jobtable.Queue) {
	var info rheo.StreamInfo
	config.Describe(&info)
	for _, table := range info.JobTables {
		queues = append(queues, jobtable.Queue(table))
	}
	return queues
}

func (c *jobConn) RecordQueue(ctx context.Context, stream string, queue jobtable.Queue) error {
	return c.recordQueue(ctx, stream, queue, false)
}

func (c *jobConn) RecordFirstQueue(ctx context.Context, stream string, queue jobtable.Queue) error {
	return c.recordQueue(ctx, stream, queue, true)
}

func (c *jobConn) recordQueue(ctx context.Context, stream string, queue jobtable.Queue, onlyIfFirst bool) error {
	for {
		row, config, err := c.readStream(ctx, stream)
		if err != nil || onlyIfFirst && len(listQueues(&config)) > 0 {
			return err
		}
		edited, err := config.AddJobTable(rheo.JobTable(queue))
		if err != nil || edited.Document() == config.Document() {
			return err
		}
		isSwapped, err := jobtable.SwapSettings(ctx, c, &row, edited.Document())
		if err != nil || isSwapped {
			return err
		}
		if c.isSnapshot { // reading again would return the same settings
			return fmt.Errorf("%w: the stream's settings have just changed; roll back and try again", rheo.ErrUnavailable)
		}
	}
}

type jobPool struct {
	jobConn
	runTx RunJobTxFunc
	alter AlterJobsFunc // nil on SQLite
	// A worker waits for its job's start but not for the save, so the two don't share a batch.
	starts, saves Combiner[*jobtable.Write]
	// Statements that never wait for a lock have their own slots, so that they don't queue behind those that do.
	quick, locking slots
}

// NewJobPool returns a store's pool for job tables. Apart from inserts, which the application asks for, it uses at most
// twelve connections, however many workers and tables there are.
func NewJobPool(life *Lifetime, layout JobLayout, run RunJobsFunc, runTx RunJobTxFunc, alter AlterJobsFunc) JobPool {
	p := &jobPool{runTx: runTx, alter: alter, quick: make(slots, 4), locking: make(slots, 8)}
	p.layout = layout
	p.run = func(ctx context.Context, access JobAccess, statements ...JobStatement) error {
		if p.hasOwnWriter() && access != ReadingJobs {
			return run(ctx, access, statements...)
		}
		return p.quick.use(ctx, func() error { return run(ctx, access, statements...) })
	}
	p.starts = Combiner[*jobtable.Write]{Life: life, Run: p.writeAll}
	p.saves = Combiner[*jobtable.Write]{Life: life, Run: p.writeAll}
	return p
}

func (p *jobPool) writeAll(ctx context.Context, writes []*jobtable.Write) error {
	ctx, cancel := context.WithTimeout(ctx, jobtable.MaxCallTime)
	defer cancel()
	return jobtable.WriteAll(ctx, p, writes)
}

// hasOwnWriter reports whether the store already sends all writes through one group commit.
func (p *jobPool) hasOwnWriter() bool { return p.layout.Dialect == SQLite }

func (p *jobPool) Share(ctx context.Context, w *jobtable.Write) error {
	if p.hasOwnWriter() {
		return p.writeAll(ctx, []*jobtable.Write{w})
	}
	combiner := &p.saves
	if w.IsStart() {
		combiner = &p.starts
	}
	_, err := combiner.Do(ctx, w, Size{Events: 1, Bytes: w.Bytes()})
	return err
}

func (p *jobPool) RunLocking(ctx context.Context, work func(context.Context, JobTx) error) error {
	if p.hasOwnWriter() {
		return p.runTx(ctx, work)
	}
	return p.locking.use(ctx, func() error { return p.runTx(ctx, work) })
}

func (p *jobPool) RunTx(ctx context.Context, work func(context.Context, JobTx) error) error {
	return p.runTx(ctx, work)
}

func (p *jobPool) Alter(ctx context.Context, change JobAlteration) error { return p.alter(ctx, change) }

// slots is a semaphore.
type slots chan struct{}

func (s slots) use(ctx context.Context, work func() error) error {
	select {
	case s <- struct{}{}:
		defer func() { <-s }()
		return work()
	case <-ctx.Done():
		return ctx.Err()
	}
}

type jobTx struct {
	jobConn
	bound     rheo.Store
	runBeside RunJobsFunc
}

// NewJobTx returns the transaction to which a store is bound. For the user's transaction, pass a function that runs
// statements on another connection, and for one of the store's own, pass nil.
func NewJobTx(bound rheo.Store, layout JobLayout, run, runBeside RunJobsFunc) JobTx {
	return &jobTx{jobConn{layout: layout, run: run, isSnapshot: runBeside != nil}, bound, runBeside}
}

func (t *jobTx) IsUsers() bool { return t.runBeside != nil }

func (t *jobTx) RunBeside(ctx context.Context, access JobAccess, statement JobStatement) error {
	return t.runBeside(ctx, access, statement)
}

// Bind implements [rheo.Tx].
func (t *jobTx) Bind(rheo.Store) (rheo.Store, error) { return t.bound, nil }

// RunJobStatement sends a statement through database/sql, and returns the driver's error.
func RunJobStatement(statement *JobStatement, query func() (*sql.Rows, error), exec func() (sql.Result, error)) error {
	if statement.Read == nil {
		result, err := exec()
		if err == nil && statement.Changed != nil {
			*statement.Changed, err = result.RowsAffected()
		}
		return err
	}
	rows, err := query()
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }() // Err reports a failure
	return cmp.Or(statement.Read(rows), rows.Err())
}

// MayAppendInPieces reports whether an append comes from package jobs. Any other is promised a single statement.
func MayAppendInPieces(ctx context.Context) bool { return storehook.MayUsePieces(ctx) }
