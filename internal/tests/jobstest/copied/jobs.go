// Package jobs adds a job table to a Rheo group, on PostgreSQL or SQLite. A job is unique until it has finished, can
// be cancelled before or while it runs, and keeps its status, attempt and result. Users copied this file into their projects;
// CHANGELOG.md shows how to move from it.
package jobs

// Rheo decides when a job runs, and the row records how it went. Two rules keep them in agreement:
//
//   - An event is acknowledged only after its row has finished. If the process crashes in between, the redelivery finds
//     the finished row and does nothing.
//   - A process changes a row only if it still has the version that the process last saw, so a handler that has lost its
//     lease cannot overwrite the run that has replaced it.

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
)

// Schema creates the table. Its times are in UTC.
const Schema = `
	CREATE TABLE IF NOT EXISTS jobs (
		id               text PRIMARY KEY,
		type             text NOT NULL,
		key              text NOT NULL,
		args             text NOT NULL,
		status           text NOT NULL DEFAULT 'queued',
		attempt          integer NOT NULL DEFAULT 0,
		error            text NOT NULL DEFAULT '',
		result           text NOT NULL DEFAULT '',
		cancel_requested boolean NOT NULL DEFAULT false,
		version          integer NOT NULL DEFAULT 0,
		run_at           timestamp NOT NULL,
		updated_at       timestamp NOT NULL
	);
	CREATE UNIQUE INDEX IF NOT EXISTS jobs_unique ON jobs (key, type) WHERE ` + holdsKey + `;
	CREATE INDEX IF NOT EXISTS jobs_status ON jobs (status, run_at)`

const (
	unfinished = "jobs.status IN ('queued', 'running', 'retrying')"
	holdsKey   = "jobs.key <> '' AND " + unfinished

	cancelInterval = 200 * time.Millisecond // how often a running job checks whether it was cancelled
	saveTimeout    = 10 * time.Second
)

// Status is the stage that a job has reached.
type Status string

// The last three statuses mean that the job has finished.
const (
	Queued    Status = "queued" // new, delayed, snoozed, between two steps, or interrupted by a deploy
	Running   Status = "running"
	Retrying  Status = "retrying"
	Succeeded Status = "succeeded"
	Failed    Status = "failed" // the event is a dead letter
	Cancelled Status = "cancelled"
)

// ErrCancelled is the [context.Cause] that a running job sees when it is cancelled.
var ErrCancelled = errors.New("the job was cancelled")

var errTakenOver = fmt.Errorf("%w: another run has changed the job", rheo.ErrStaleLease)

// Job is a row of the table. ID, Type, Key and Args come from its event.
type Job struct {
	ID, Type, Key, Args string
	Status              Status
	Attempt             int    // the current or latest attempt, or 0 before the first
	Error               string // of the latest failed attempt
	Result              string // see SetResult
	RunAt               time.Time
	UpdatedAt           time.Time
	version             int
}

func (j *Job) isFinished() bool {
	return j.Status == Succeeded || j.Status == Failed || j.Status == Cancelled
}

type row interface{ Scan(values ...any) error }

// A querier runs a statement, either in a transaction or on its own.
type querier func(ctx context.Context, query string, args ...any) row

// Table manages the jobs of one group. X is your transaction type. Several groups can share the SQL table.
type Table[X any] struct {
	db    *sql.DB
	group *rheo.Group
	txs   rheo.Transactor[X]
	inTx  func(X) querier
}

// New returns the table for a group, which must be the only one that handles these jobs. For queryRow, pass
// (*sql.Tx).QueryRowContext or pgx.Tx.QueryRow.
func New[X any, R row](
	db *sql.DB, group *rheo.Group, txs rheo.Transactor[X], queryRow func(X, context.Context, string, ...any) R,
) *Table[X] {
	inTx := func(tx X) querier {
		return func(ctx context.Context, query string, args ...any) row { return queryRow(tx, ctx, query, args...) }
	}
	return &Table[X]{db: db, group: group, txs: txs, inTx: inTx}
}

func (t *Table[X]) queryRow(ctx context.Context, query string, args ...any) row {
	return t.db.QueryRowContext(ctx, query, args...)
}

// Insert adds a job that runs after delay, and gives it an ID. If the event has a key, and a job with the same type and
// key is unfinished, Insert adds nothing and returns the ID of that job.
func (t *Table[X]) Insert(ctx context.Context, event rheo.Event, delay time.Duration) (id string, isNew bool, err error) {
	err = t.txs.Run(ctx, func(tx X) (err error) {
		id, isNew, err = t.InsertTx(ctx, tx, event, delay)
		return err
	})
	return id, isNew && err == nil, err
}

// InsertTx is like Insert, but runs in your transaction.
func (t *Table[X]) InsertTx(ctx context.Context, tx X, event rheo.Event, delay time.Duration) (id string, isNew bool, err error) {
	event.ID = t.jobID(rand.Text())
	runAt := time.Now().Add(delay)
	id, err = insertRow(ctx, t.inTx(tx), event.ID, event, runAt)
	if err != nil || id != event.ID {
		return id, false, err
	}
	if delay > 0 {
		err = t.group.Stream().ScheduleTx(ctx, t.txs.Tx(tx), rheo.ScheduledEvent{Event: event, At: runAt})
	} else {
		err = t.group.Stream().AppendTx(ctx, t.txs.Tx(tx), event)
	}
	return id, err == nil, err
}

// jobID makes an event's ID start with the stream's name, because two queues can have events with the same ID.
func (t *Table[X]) jobID(eventID string) string {
	prefix := t.group.Stream().Name() + "/"
	return prefix + strings.TrimPrefix(eventID, prefix)
}

// insertRow returns the ID of the job that has the event's key. The DO UPDATE changes nothing, but unlike DO NOTHING
// it returns the existing row, and keeps that job from starting before the caller's transaction has committed.
func insertRow(ctx context.Context, query querier, newID string, event rheo.Event, runAt time.Time) (id string, err error) {
	err = query(ctx, `INSERT INTO jobs (id, type, key, args, run_at, updated_at) VALUES ($1, $2, $3, $4, $5, $6)
		ON CONFLICT (key, type) WHERE `+holdsKey+` DO UPDATE SET version = jobs.version RETURNING id`,
		newID, event.Type, event.Key, string(event.Payload), runAt.UTC(), time.Now().UTC()).Scan(&id)
	return id, err
}

// Cancel cancels a job, and reports whether it was unfinished. A running job stays Running, and keeps its key, until
// its handler returns. If the handler returns nil, the job has succeeded after all.
func (t *Table[X]) Cancel(ctx context.Context, id string) (bool, error) {
	return t.cancelWhere(ctx, "id = $2 AND "+unfinished, id)
}

// CancelKey is like Cancel, but cancels the jobs of every type that have the key.
func (t *Table[X]) CancelKey(ctx context.Context, key string) (bool, error) {
	return t.cancelWhere(ctx, "key = $2 AND "+holdsKey, key)
}

func (t *Table[X]) cancelWhere(ctx context.Context, condition, value string) (bool, error) {
	result, err := t.db.ExecContext(ctx, `UPDATE jobs SET cancel_requested = true, updated_at = $1,
		status = CASE WHEN status = 'running' THEN status ELSE 'cancelled' END WHERE `+condition, time.Now().UTC(), value)
	if err != nil {
		return false, err
	}
	n, err := result.RowsAffected()
	return n > 0, err
}

const selectJobs = "SELECT id, type, key, args, status, attempt, error, result, run_at, updated_at, version FROM jobs "

func scanJob(r row) (j Job, err error) {
	err = r.Scan(&j.ID, &j.Type, &j.Key, &j.Args, &j.Status, &j.Attempt, &j.Error, &j.Result, &j.RunAt, &j.UpdatedAt, &j.version)
	return j, err
}

// Get returns a job, or [sql.ErrNoRows].
func (t *Table[X]) Get(ctx context.Context, id string) (Job, error) {
	return scanJob(t.queryRow(ctx, selectJobs+"WHERE id = $1", id))
}

// List returns up to limit jobs that have the status, newest first.
func (t *Table[X]) List(ctx context.Context, status Status, limit int) ([]Job, error) {
	rows, err := t.db.QueryContext(ctx, selectJobs+"WHERE status = $1 ORDER BY run_at DESC LIMIT $2", status, limit)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var jobs []Job
	for rows.Next() {
		job, err := scanJob(rows)
		if err != nil {
			return nil, err
		}
		jobs = append(jobs, job)
	}
	return jobs, rows.Err()
}

// Run runs the group's consumer until ctx is cancelled. It also records the dead letters that no handler learns of,
// such as a job that keeps crashing its process or that an operator has given up.
func (t *Table[X]) Run(ctx context.Context, handler rheo.Handler, options *rheo.ConsumerOptions) error {
	ctx, stop := context.WithCancel(ctx)
	watchErr := make(chan error, 1)
	go func() {
		watchErr <- t.group.WatchDeadLetters(ctx, t.recordDeadLetter)
		stop()
	}()
	err := rheo.NewConsumer(t.group, handler, options).Run(ctx)
	stop()
	return errors.Join(err, <-watchErr)
}

func (t *Table[X]) recordDeadLetter(ctx context.Context, letter rheo.DeadLetter) error {
	job, err := t.Get(ctx, t.jobID(letter.ID))
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil || job.isFinished() {
		return err
	}
	// The letter may have been redriven since it was listed. If that happens after this check, the version protects us.
	state, err := t.group.StateOf(ctx, letter.Event)
	if err != nil || state.State != rheo.StateDeadLetter {
		return err
	}
	job.Error = state.Error
	return save(ctx, t.queryRow, &job, Failed)
}

type jobKey struct{} // the context of a handler has its *Job under this key

// Handle returns the handler for one type of job. Pass it to [rheo.Route].
func Handle[X, T any](
	t *Table[X], jobType *rheo.Type[T], work func(context.Context, *rheo.Delivery, T) error, policy rheo.Policy,
) rheo.TypeHandler {
	notify := policy.OnLastFailure
	policy.OnLastFailure = func(ctx context.Context, d *rheo.Delivery, failure error) error {
		job := ctx.Value(jobKey{}).(*Job)
		job.Error = failure.Error()
		err := save(ctx, t.queryRow, job, Failed)
		if notify == nil || job.Status == Cancelled || errors.Is(err, errTakenOver) {
			return err
		}
		return errors.Join(err, notify(ctx, d, failure))
	}
	// The policy goes inside, so that panics and timeouts reach runJob as errors.
	next := rheo.Route(jobType.Handle(work).With(policy))
	return jobType.HandleWith(func(ctx context.Context, d *rheo.Delivery) error {
		job, err := t.startJob(ctx, d)
		if job != nil && err == nil {
			err = t.runJob(ctx, d, job, next)
		}
		if errors.Is(err, errTakenOver) {
			return rheo.Release(0) // if we still have the lease, the next delivery reads the row again
		}
		return err
	})
}

// startJob returns no job if there is nothing to do.
func (t *Table[X]) startJob(ctx context.Context, d *rheo.Delivery) (*Job, error) {
	id := t.jobID(d.ID)
	job, err := t.Get(ctx, id)
	if errors.Is(err, sql.ErrNoRows) { // the event comes from Repeat or Append
		job.ID, err = insertRow(ctx, t.queryRow, id, d.Event, time.Now())
	}
	if err == nil && job.Status == Failed {
		err = t.checkRedrive(ctx, d)
	}
	if err != nil || job.ID != id || job.Status == Succeeded || job.Status == Cancelled {
		return nil, err
	}
	job.Attempt = d.Attempt
	if err := save(ctx, t.queryRow, &job, Running); err != nil || job.Status == Cancelled {
		return nil, err
	}
	return &job, nil
}

// checkRedrive returns an error unless a failed job may run again.
func (t *Table[X]) checkRedrive(ctx context.Context, d *rheo.Delivery) error {
	state, err := t.group.StateOf(ctx, d.Event)
	if err != nil {
		return err
	}
	if state.State != rheo.StateInFlight { // this process stalled, and the job has failed in another one
		return errTakenOver
	}
	var newer string
	err = t.queryRow(ctx, "SELECT id FROM jobs WHERE key = $1 AND type = $2 AND "+holdsKey, d.Key, d.Type).Scan(&newer)
	if errors.Is(err, sql.ErrNoRows) {
		return nil
	}
	if err != nil {
		return err
	}
	return rheo.Reject(fmt.Errorf("the job %s has the same key; redrive this one after it has finished", newer))
}

func (t *Table[X]) runJob(ctx context.Context, d *rheo.Delivery, job *Job, next rheo.Handler) error {
	workCtx, cancel := context.WithCancelCause(context.WithValue(ctx, jobKey{}, job))
	var watcher sync.WaitGroup
	watcher.Go(func() { cancel(t.awaitCancel(workCtx, t.jobID(d.ID))) })
	defer watcher.Wait()
	defer cancel(nil)
	err := next(workCtx, d)

	cause := context.Cause(workCtx)
	isInterrupted := errors.Is(cause, ErrCancelled) || errors.Is(cause, rheo.ErrClosed) || errors.Is(cause, rheo.ErrStaleLease)
	var saveErr error
	switch {
	case job.isFinished(): // OnLastFailure has saved it
	case err == nil:
		saveErr = save(ctx, t.queryRow, job, Succeeded)
	case !rheo.IsFailure(err) || isInterrupted:
		saveErr = save(ctx, t.queryRow, job, Queued)
	default:
		job.Error = err.Error()
		saveErr = save(ctx, t.queryRow, job, Retrying)
	}
	if job.Status == Cancelled {
		return nil
	}
	return errors.Join(err, saveErr)
}

// awaitCancel returns ErrCancelled once the job has been cancelled, or nil when ctx ends.
func (t *Table[X]) awaitCancel(ctx context.Context, id string) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(cancelInterval):
		}
		var isCancelled bool
		err := t.queryRow(ctx, "SELECT cancel_requested FROM jobs WHERE id = $1", id).Scan(&isCancelled)
		if err == nil && isCancelled { // the job continues while the database is unreachable
			return ErrCancelled
		}
	}
}

// SetResult sets the Result of the job whose handler has ctx. The result is saved when the handler returns.
func SetResult(ctx context.Context, result string) {
	if job, ok := ctx.Value(jobKey{}).(*Job); ok {
		job.Result = result
	}
}

// CompleteTx marks the job whose handler has ctx as succeeded, if tx commits. A handler that uses [rheo.InTx] must call
// it last, or a crash could leave the job running forever after its event has been acknowledged.
func (t *Table[X]) CompleteTx(ctx context.Context, tx X) error {
	job, ok := ctx.Value(jobKey{}).(*Job)
	if !ok {
		return errors.New("CompleteTx needs the context of a job's handler")
	}
	uncommitted := *job
	return save(ctx, t.inTx(tx), &uncommitted, Succeeded)
}

// save stores the job with a new status, even if ctx has ended. Once somebody has asked to cancel the job, every status
// but Succeeded becomes Cancelled.
func save(ctx context.Context, query querier, job *Job, status Status) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), saveTimeout)
	defer cancel()
	err := query(ctx, `UPDATE jobs SET status = CASE WHEN cancel_requested AND $1 <> 'succeeded' THEN 'cancelled' ELSE $1 END,
		attempt = $2, error = $3, result = $4, updated_at = $5, version = version + 1
		WHERE id = $6 AND version = $7 RETURNING status, version`,
		status, job.Attempt, cleanText(job.Error), cleanText(job.Result), time.Now().UTC(), job.ID, job.version,
	).Scan(&job.Status, &job.version)
	if errors.Is(err, sql.ErrNoRows) {
		return errTakenOver
	}
	return err
}

// cleanText removes the bytes that PostgreSQL refuses in a text column.
func cleanText(s string) string { return strings.ToValidUTF8(strings.ReplaceAll(s, "\x00", ""), "") }
