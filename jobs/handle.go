package jobs

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/store"
)

// Handle returns the handler for one type of job, to pass to [rheo.Route]. It is like
// jobType.Handle(work).With(policy), but also keeps each job's row up to date. No transaction is open while work runs,
// and if the database is unreachable when it returns, the job waits to be saved instead of running again.
//
// By the time the policy's OnLastFailure is called, the job is [Failed] and its key is free. The function isn't called
// for a cancelled job, or for one whose payload can't be decoded. A job's last attempt is final even during an outage, as with any policy that has the function.
//
// So that the worker can start its next job meanwhile, the handler may return a success before the row has it. The event is
// acknowledged only after the save, and middleware that passes its context to [Table.Get] or an [Admin] waits for it too.
//
// A delivery from another stream or group has no row, so it only calls work with the policy. That lets you test the
// handler with rheotest.Handle and rheotest.HandleIn, for which the table may be nil.
func Handle[X, T any](
	t *Table[X], jobType *rheo.Type[T], work func(context.Context, *rheo.Delivery, T) error, policy rheo.Policy,
) rheo.TypeHandler {
	h := &typeHandler{queue: new(queue), policy: policy}
	if t != nil {
		h.queue = t.queue
	}
	if h.queue.isFromOpen {
		h.queue.policies.add(&policy)
	}
	return jobType.Handle(func(ctx context.Context, d *rheo.Delivery, payload T) error {
		return h.handle(ctx, d, func(ctx context.Context, d *rheo.Delivery) error { return work(ctx, d, payload) })
	})
}

type typeHandler struct {
	queue  *queue
	policy rheo.Policy
}

// handle puts the policy inside, so that panics and timeouts reach runJob as errors.
func (h *typeHandler) handle(ctx context.Context, d *rheo.Delivery, work rheo.Handler) error {
	policy := h.policy
	state, isInConsumer := ctx.Value(callKey{}).(*call)
	if isInConsumer {
		state.hasRow.Store(true)
		state.consumer.fitLimits(d, &policy)
	}
	c := h.queue.find(d.Stream)
	isOwn := c != nil && d.Group == c.group.Name()
	switch {
	case !isOwn && isInConsumer:
		return fmt.Errorf("%w: the handler is for another queue than the group %q of stream %q; pass jobs.Handle the table that runs it",
			rheo.ErrInvalid, d.Group, d.Stream)
	case !isOwn:
		return rheohook.Jobs.ApplyPolicy(&policy, work)(context.WithValue(ctx, runKey{}, new(run)), d)
	case !rheohook.Jobs.IsStrict(d): // a strict group has no last failure, and warns of a policy that expects one
		policy.OnLastFailure = saveLastFailure(policy.OnLastFailure)
	}
	awaitPostponed(ctx) // middleware may call us again
	batchID := d.Metadata[batchEntry]
	err := c.handleJob(ctx, d, rheohook.Jobs.ApplyPolicy(&policy, work))
	if !isInConsumer && batchID != "" { // nobody else would
		if err := newBatchWatcher(h.queue).publishReady(ctx, []string{batchID}); err != nil {
			c.warn(ctx, "cannot start the last job of a batch; run the queue with Table.Run, which tries again", err)
		}
	}
	return err
}

// run is one call of a job's handler. Its queue is nil if the delivery has no row.
type run struct {
	class    *class
	delivery *rheo.Delivery
	row      *jobtable.Row // as the start has left it
	began    time.Time
	cancel   context.CancelCauseFunc
	// keepSaving calls saveUntilEnd with the handler's own context, which a policy doesn't pass to OnLastFailure.
	keepSaving func(*jobtable.Outcome) (Status, error)

	result, progress atomic.Pointer[string]
	savedProgress    string      // only saveProgress uses it
	hasCompleteTx    atomic.Bool // CompleteTx has worked, but its transaction may have rolled back
	isIgnored        bool
	hasFailed        bool // OnLastFailure has tried to save the job, and got lastStatus and lastErr
	lastStatus       Status
	lastErr          error

	isSaving atomic.Bool   // the handler has returned
	ended    chan struct{} // closed after the save
	end      func()        // from watchRun
}

// runKey is the key of the *run in a handler's context.
type runKey struct{}

func (c *class) handleJob(ctx context.Context, d *rheo.Delivery, next rheo.Handler) error {
	row, err := c.startJob(ctx, d)
	switch {
	case err == nil:
		return c.runJob(ctx, &run{class: c, delivery: d, row: row, began: time.Now(), ended: make(chan struct{})}, next)
	case errors.Is(err, errSkipped):
		return nil
	case errors.As(err, new(*twinError)):
		return rheo.Reject(err)
	case errors.Is(err, errTakenOver):
		return rheo.Release(rereadDelay)
	case errors.Is(err, errTwinIsStopping):
		return rheo.Release(cancelInterval)
	}
	// The handler hasn't run, so the table's trouble must not cost the job an attempt.
	c.warn(ctx, "cannot mark a job as running; trying again", err)
	return rheo.Release(time.Second)
}

// rereadDelay applies if another run has changed the row. Should we still have the lease, the next delivery reads the
// row again.
const rereadDelay = 50 * time.Millisecond

func (c *class) runJob(ctx context.Context, r *run, next rheo.Handler) error {
	workCtx, cancel := context.WithCancelCause(context.WithValue(ctx, runKey{}, r))
	defer cancel(nil)
	r.cancel = cancel
	r.keepSaving = func(o *jobtable.Outcome) (Status, error) { return r.saveUntilEnd(ctx, o) }
	r.end = c.watchRun(ctx, r)
	isPostponed := false
	defer func() {
		if !isPostponed {
			r.end()
		}
	}()

	err := next(workCtx, r.delivery)
	r.isSaving.Store(true)
	state, isInConsumer := ctx.Value(callKey{}).(*call)
	isPostponed = err == nil && isInConsumer && r.maySaveLater() && state.postpone(r)
	if isPostponed {
		return nil
	}
	saved, saveErr := r.saveResult(workCtx, err)
	return chooseReply(err, saved, saveErr)
}

// maySaveLater is false for a unique job, which must free its key before the worker's next job can run into it.
func (r *run) maySaveLater() bool {
	return !r.row.IsUnique && !r.isIgnored && !r.hasFailed && !rheohook.Jobs.IsAckedTx(r.delivery)
}

// saveSuccess ends a postponed run, and returns what the consumer should get from its handler.
func (r *run) saveSuccess(ctx context.Context) error {
	defer r.end()
	saved, saveErr := r.saveUntilEnd(ctx, &jobtable.Outcome{Status: jobtable.Succeeded})
	return chooseReply(nil, saved, saveErr)
}

func chooseReply(result error, saved Status, saveErr error) error {
	switch {
	case saved == Succeeded, saved == Cancelled:
		return nil
	case errors.Is(saveErr, errTakenOver), saveErr != nil && result == nil:
		return rheo.Release(rereadDelay)
	}
	return result
}

// saveResult returns the job's status once the handler's result has been saved.
func (r *run) saveResult(workCtx context.Context, result error) (Status, error) {
	cause := context.Cause(workCtx)
	isInterrupted := errors.Is(cause, ErrCancelled) || errors.Is(cause, rheo.ErrClosed) || errors.Is(cause, rheo.ErrStaleLease)
	switch {
	case r.isIgnored:
		return r.keepSaving(&jobtable.Outcome{Status: jobtable.Cancelled, Failure: errIgnored.Error()})
	case r.hasFailed:
		return r.lastStatus, r.lastErr
	case result == nil && r.hasCompleteTx.Load() && rheohook.Jobs.IsAckedTx(r.delivery):
		return Succeeded, nil
	case result == nil:
		return r.keepSaving(&jobtable.Outcome{Status: jobtable.Succeeded})
	case isInterrupted:
		return r.keepSaving(&jobtable.Outcome{Status: jobtable.Queued, Interruption: "interrupted: " + cause.Error()})
	case !rheo.IsFailure(result):
		return r.keepSaving(&jobtable.Outcome{Status: jobtable.Queued})
	case isRejection(result) && !rheohook.Jobs.IsStrict(r.delivery): // from outside the policy
		return r.keepSaving(&jobtable.Outcome{Status: jobtable.Failed, Failure: result.Error()})
	}
	return r.keepSaving(&jobtable.Outcome{Status: jobtable.Retrying, Failure: result.Error()})
}

func isRejection(err error) bool {
	var asked interface {
		Outcome() (store.Outcome, time.Duration)
	}
	if !errors.As(err, &asked) {
		return false
	}
	outcome, _ := asked.Outcome()
	return outcome == store.Reject
}

// saveLastFailure returns an OnLastFailure that marks the job as failed before it calls notify, which may be nil.
func saveLastFailure(notify func(context.Context, *rheo.Delivery, error) error) func(context.Context, *rheo.Delivery, error) error {
	return func(ctx context.Context, d *rheo.Delivery, failure error) error {
		r := ctx.Value(runKey{}).(*run)
		deadline, _ := ctx.Deadline()
		allowed := time.Until(deadline)
		r.hasFailed = true
		r.isSaving.Store(true)
		r.lastStatus, r.lastErr = r.keepSaving(&jobtable.Outcome{Status: jobtable.Failed, Failure: failure.Error()})
		if notify == nil || r.lastStatus == Succeeded || r.lastStatus == Cancelled || errors.Is(r.lastErr, errTakenOver) {
			return nil
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), allowed) // the save may have waited for an outage
		defer cancel()
		return notify(ctx, d, failure)
	}
}

// CompleteTx marks the job whose handler has ctx as succeeded, if tx commits. Call it last in a [rheo.InTx] handler, so
// that the row commits together with the acknowledgement. Otherwise a crash just after the commit loses the job's
// result, and leaves the job running until the table's consumer notices.
//
// If another run has taken over the job, CompleteTx returns [rheo.ErrStaleLease]. Return that error to roll back.
func (t *Table[X]) CompleteTx(ctx context.Context, tx X) error {
	const action = "complete a job"
	r, ok := ctx.Value(runKey{}).(*run)
	if !ok {
		return wrapError(action, fmt.Errorf("%w: CompleteTx needs the context of a handler from jobs.Handle", rheo.ErrInvalid))
	}
	if r.class == nil {
		return nil
	}
	bound, err := rheohook.Jobs.BindTx(r.class.stream.Client(), ctx, t.txs.Tx(tx))
	if err == nil {
		err = r.completeIn(ctx, bound)
	}
	return wrapError(action, err)
}
