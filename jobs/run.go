package jobs

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store"
)

// Every delivery of a job takes the same steps, whatever its handler: start the row (start.go), call the handler, save
// the outcome (save.go), and only then tell the consumer what to do with the event.

// handlerWork calls the user's handler with its middleware.
type handlerWork = storehook.Work[rheo.Delivery]

// run is one delivery of a job. It implements [storehook.JobRun].
type run struct {
	*class
	companion *companion // nil in a consumer that the queue hasn't made
	delivery  *rheo.Delivery
	event     *match.Event
	lease     *lease.Lease
	version   int64

	// These are set before the handler is called.
	owner       *jobtable.Stream
	before, row *jobtable.Row   // as the start has found it and left it
	ctx         context.Context //nolint:containedctx // the delivery's, which limits the saves
	cancel      context.CancelCauseFunc
	began       time.Time

	result, progress atomic.Pointer[string]
	savedProgress    string                 // only saveProgress uses it
	isCompletedInTx  atomic.Bool            // with the latest result and progress, although the transaction may roll back
	lastFailure      atomic.Pointer[saving] // set by Fail
	isSaving         atomic.Bool            // the handler has returned
	ended            chan struct{}          // closed after the save
}

// runKey is the key of the *run in a handler's context.
type runKey struct{}

func (c *class) newRun(d *rheo.Delivery, companion *companion) *run {
	return &run{
		class: c, companion: companion, delivery: d, event: (*match.Event)(&d.Event), lease: rheohook.Jobs.LeaseOf(d),
		version: rand.Int64(), ended: make(chan struct{}),
	}
}

// rereadDelay applies if another run has changed the row. Should we still have the lease, the next delivery reads the
// row again.
const rereadDelay = 50 * time.Millisecond

// record returns the result for the consumer.
func (r *run) record(ctx context.Context, work handlerWork) error {
	err := r.awaitMembers(ctx)
	if err == nil {
		err = r.start(ctx)
	}
	switch {
	case err == nil:
		return r.callAndSave(ctx, work)
	case errors.Is(err, errSkipped):
		return nil
	case errors.As(err, new(*twinError)):
		return rheo.Reject(err)
	case errors.Is(err, errTakenOver):
		return rheo.Release(rereadDelay)
	case errors.Is(err, errTwinIsStopping), errors.Is(err, errUnsettled):
		return rheo.Release(cancelInterval)
	}
	// The handler hasn't run, so the table's trouble must not cost the job an attempt.
	r.warn(ctx, "cannot mark a job as running; trying again", err)
	return rheo.Release(time.Second)
}

func (r *run) callAndSave(ctx context.Context, work handlerWork) error {
	workCtx, cancel := context.WithCancelCause(context.WithValue(ctx, runKey{}, r))
	defer cancel(nil)
	r.ctx = ctx
	r.cancel = cancel
	r.began = time.Now()
	defer r.watchRun(ctx, r)()

	result := work(workCtx, r.delivery, r)
	r.isSaving.Store(true)
	saved := r.saveResult(result, context.Cause(workCtx))
	switch {
	case saved.status == Succeeded, saved.status == Cancelled:
		return nil
	case errors.Is(saved.err, errTakenOver), saved.err != nil && result == nil:
		return rheo.Release(rereadDelay)
	}
	return result
}

var errIgnored = errors.New("the program ignores jobs of this type")

// saveResult takes the handler's result, and the cause with which its context was cancelled.
func (r *run) saveResult(result, cause error) saving {
	isSuccess := result == nil || r.lease.IsRepeated()
	isInterrupted := errors.Is(cause, ErrCancelled) || errors.Is(cause, rheo.ErrClosed) || errors.Is(cause, rheo.ErrStaleLease)
	asked := new(consumer.OutcomeError)
	_ = errors.As(result, &asked) // a plain error asks for nothing
	switch {
	case isSuccess && r.lease.IsIgnored():
		return r.save(&jobtable.Outcome{Status: jobtable.Cancelled, Failure: errIgnored.Error()})
	case result == nil && r.isCompletedInTx.Load() && r.lease.IsAckedTx():
		return saving{status: Succeeded}
	case isSuccess:
		r.freeWorker()
		return r.save(&jobtable.Outcome{Status: jobtable.Succeeded})
	case r.lastFailure.Load() != nil:
		return *r.lastFailure.Load()
	case isInterrupted:
		return r.save(&jobtable.Outcome{Status: jobtable.Queued, Interruption: "interrupted: " + cause.Error()})
	case asked.IsHandover:
		return r.save(&jobtable.Outcome{Status: jobtable.Queued, BeforeStart: r.before})
	case asked.Kind == store.Release, r.lease.IsEarly():
		return r.save(&jobtable.Outcome{Status: jobtable.Queued})
	}
	return r.save(&jobtable.Outcome{Status: jobtable.Retrying, Failure: result.Error()})
}

// freeWorker lets the next job start during the save, because a worker would otherwise wait for two commits per job. A unique
// job must first free its key, or that job could run into it.
func (r *run) freeWorker() {
	if r.companion != nil && !r.companion.hasOneWorker && !r.row.IsUnique && !r.lease.IsAckedTx() {
		r.lease.Worker.ReleasePermit()
	}
}

// Fail implements [storehook.JobRun].
func (r *run) Fail(failure error) bool {
	if r.lastFailure.Load() == nil { // each policy around the handler calls us
		r.isSaving.Store(true)
		saved := r.save(&jobtable.Outcome{Status: jobtable.Failed, Failure: failure.Error()})
		r.lastFailure.Store(&saved)
	}
	saved := r.lastFailure.Load()
	isUnsaved := saved.err != nil && !errors.Is(saved.err, errTakenOver) // the row follows the dead letter later
	return saved.status == Failed || isUnsaved
}

func (r *run) isStrict() bool { return consumer.RunOf(r.lease).IsStrictOrder() }
