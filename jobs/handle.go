package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// Handle returns the handler for one type of job, to pass to [rheo.Route]. It is like
// jobType.Handle(work).With(policy), but also keeps each job's row up to date. No transaction is open while work runs,
// and if the database is unreachable when it returns, the job waits to be saved instead of running again.
//
// By the time the policy's OnLastFailure is called, the job is [Failed] and its key is free. The function isn't called
// for a cancelled job, or for one whose payload can't be decoded. A job's last attempt is final even during an outage, as with any policy that has the function.
//
// A delivery from another stream or group has no row, so it only calls work with the policy. That lets you test the
// handler with rheotest.Handle and rheotest.HandleIn.
func Handle[X, T any](
	t *Table[X], jobType *rheo.Type[T], work func(context.Context, *rheo.Delivery, T) error, policy rheo.Policy,
) rheo.TypeHandler {
	// The policy goes inside, so that panics and timeouts reach runJob as errors.
	plain := rheo.Route(jobType.Handle(work).With(policy))
	policy.OnLastFailure = saveLastFailure(policy.OnLastFailure)
	saving := rheo.Route(jobType.Handle(work).With(policy))
	q := t.queue
	return jobType.Handle(func(ctx context.Context, d *rheo.Delivery, _ T) error {
		isOwn := d.Stream == q.stream.Name() && d.Group == q.group.Name()
		hasRow, isInConsumer := ctx.Value(consumerKey{}).(*atomic.Bool)
		if isInConsumer {
			hasRow.Store(true)
		}
		switch {
		case !isOwn && isInConsumer:
			return fmt.Errorf("%w: the handler is for the group %q of stream %q; pass jobs.Handle the table that runs it",
				rheo.ErrInvalid, q.group.Name(), q.stream.Name())
		case !isOwn:
			return plain(context.WithValue(ctx, runKey{}, new(run)), d)
		case rheohook.Jobs.IsStrict(d): // such a group has no last failure, and warns of a policy that expects one
			return q.handleJob(ctx, d, plain)
		}
		return q.handleJob(ctx, d, saving)
	})
}

// run is one call of a job's handler. Its queue is nil if the delivery has no row.
type run struct {
	queue    *queue
	delivery *rheo.Delivery
	id       string
	version  int64 // of the row, since the start
	cancel   context.CancelCauseFunc
	// keepSaving calls save with the handler's own context, which a policy doesn't pass to OnLastFailure.
	keepSaving func(status Status, failure error) (Status, error)

	result        atomic.Pointer[string]
	hasCompleteTx atomic.Bool // CompleteTx has worked, but its transaction may have rolled back
	isIgnored     bool
	hasFailed     bool // OnLastFailure has tried to save the job, and got lastStatus and lastErr
	lastStatus    Status
	lastErr       error

	isSaving atomic.Bool   // the handler has returned
	ended    chan struct{} // closed after the save
}

// runKey is the key of the *run in a handler's context.
type runKey struct{}

func (q *queue) handleJob(ctx context.Context, d *rheo.Delivery, next rheo.Handler) error {
	id, version, err := q.startJob(ctx, d)
	switch {
	case err == nil:
		return q.runJob(ctx, &run{queue: q, delivery: d, id: id, version: version, ended: make(chan struct{})}, next)
	case errors.Is(err, errSkipped):
		return nil
	case errors.As(err, new(*twinError)):
		return rheo.Reject(err)
	case errors.Is(err, errTakenOver):
		return rheo.Release(rereadDelay)
	}
	// The handler hasn't run, so the table's trouble must not cost the job an attempt.
	q.warn(ctx, "cannot mark a job as running; trying again", err)
	return rheo.Release(time.Second)
}

// rereadDelay applies if another run has changed the row. Should we still have the lease, the next delivery reads the
// row again.
const rereadDelay = 50 * time.Millisecond

func (q *queue) runJob(ctx context.Context, r *run, next rheo.Handler) error {
	workCtx, cancel := context.WithCancelCause(context.WithValue(ctx, runKey{}, r))
	defer cancel(nil)
	r.cancel = cancel
	r.keepSaving = func(status Status, failure error) (Status, error) { return r.saveUntilEnd(ctx, status, failure) }
	defer q.watchRun(ctx, r)()

	err := next(workCtx, r.delivery)
	r.isSaving.Store(true)
	saved, saveErr := r.saveResult(workCtx, err)
	switch {
	case saved == Succeeded, saved == Cancelled:
		return nil
	case errors.Is(saveErr, errTakenOver), saveErr != nil && err == nil:
		return rheo.Release(rereadDelay)
	}
	return err
}

// saveResult returns the job's status once the handler's result has been saved.
func (r *run) saveResult(workCtx context.Context, result error) (Status, error) {
	cause := context.Cause(workCtx)
	isInterrupted := errors.Is(cause, ErrCancelled) || errors.Is(cause, rheo.ErrClosed) || errors.Is(cause, rheo.ErrStaleLease)
	switch {
	case r.isIgnored:
		return r.keepSaving(Cancelled, errIgnored)
	case r.hasFailed:
		return r.lastStatus, r.lastErr
	case result == nil && r.hasCompleteTx.Load() && rheohook.Jobs.IsAckedTx(r.delivery):
		return Succeeded, nil
	case result == nil:
		return r.keepSaving(Succeeded, nil)
	case isInterrupted, !rheo.IsFailure(result):
		return r.keepSaving(Queued, nil)
	}
	return r.keepSaving(Retrying, result)
}

var errIgnored = errors.New("the program ignores jobs of this type")

// markIgnored stands in for the handler of a job that has been routed to rheo.Ignore.
func markIgnored(ctx context.Context, _ *rheo.Delivery) error { //nolint:unparam // it must be a handler
	ctx.Value(runKey{}).(*run).isIgnored = true
	return nil
}

// saveLastFailure returns an OnLastFailure that marks the job as failed before it calls notify, which may be nil.
func saveLastFailure(notify func(context.Context, *rheo.Delivery, error) error) func(context.Context, *rheo.Delivery, error) error {
	return func(ctx context.Context, d *rheo.Delivery, failure error) error {
		r := ctx.Value(runKey{}).(*run)
		deadline, _ := ctx.Deadline()
		allowed := time.Until(deadline)
		r.hasFailed = true
		r.isSaving.Store(true)
		r.lastStatus, r.lastErr = r.keepSaving(Failed, failure)
		if notify == nil || r.lastStatus == Succeeded || r.lastStatus == Cancelled || errors.Is(r.lastErr, errTakenOver) {
			return nil
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), allowed) // the save may have waited for an outage
		defer cancel()
		return notify(ctx, d, failure)
	}
}

// SetResult sets the Result of the job whose handler has ctx. It is saved when the handler returns, or by
// [Table.CompleteTx], so call it before that. NUL bytes and invalid UTF-8 are dropped. On MySQL, which limits the size
// of a statement, a result is cut off after 4 MiB, with a warning in the log.
func SetResult(ctx context.Context, result string) {
	const maxMySQLResult = 4 << 20
	r, ok := ctx.Value(runKey{}).(*run)
	if !ok {
		return
	}
	if r.queue != nil && r.queue.db.dialect == mysql && len(result) > maxMySQLResult {
		r.queue.warn(ctx, "a job's result was cut off", fmt.Errorf("%w: the result of %s has more than 4 MiB; store it elsewhere", rheo.ErrInvalid, r.id))
		result = result[:maxMySQLResult]
	}
	result = cleanText(result)
	r.result.Store(&result)
}

// CompleteTx marks the job whose handler has ctx as succeeded, if tx commits. Call it last in a [rheo.InTx] handler, so
// that the row commits together with the acknowledgement. Otherwise a crash just after the commit loses the job's
// result, and leaves the job running until the table's consumer notices.
//
// If another run has taken over the job, CompleteTx returns [rheo.ErrStaleLease]. Return that error to roll back.
func (t *Table[X]) CompleteTx(ctx context.Context, tx X) error {
	return explainError("complete a job", completeTx(ctx, t.txs.Tx(tx)), rheo.ErrUnavailable)
}

func completeTx(ctx context.Context, tx rheo.Tx) error {
	r, ok := ctx.Value(runKey{}).(*run)
	if !ok {
		return fmt.Errorf("%w: CompleteTx needs the context of a handler from jobs.Handle", rheo.ErrInvalid)
	}
	inTx, _, err := openTx(tx)
	if err != nil || r.queue == nil {
		return err
	}
	// The new version doesn't depend on the call, so that a second call in the same transaction succeeds too.
	c := &change{id: r.id, from: r.version, to: ^r.version, status: Succeeded, result: r.result.Load()}
	s := session{r.queue.db, inTx}
	if !s.db.isMariaDB { // there, the statement has the check
		if err := s.checkTxIsOpen(ctx); err != nil {
			return err
		}
	}
	rows, err := s.exec(ctx, "complete", c.listValues()...)
	if err != nil {
		return err
	}
	if rows == 0 {
		return cmp.Or(s.checkTxIsOpen(ctx), errTakenOver)
	}
	r.hasCompleteTx.Store(true)
	return nil
}
