package consumer

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// A worker (workers.go) calls handleInOrder with events that it has taken from the queue. For each, this file calls the user's handler, turns the
// result into a decision, such as acknowledge or retry, and submits that for the store. batch.go does the same for a BatchHandler.
//
// Other goroutines may take an event away at any time, for example if its lease is lost. So the order of the steps matters:
//
//  1. Lease.BeginWork must succeed before the handler is called.
//  2. Lease.DecideOutcome must succeed before the decision is submitted. It claims the right to settle; Consumer.chooseDecision chooses how.
//  3. Lease.BlockLater comes before the submission of a failure, so that no later event of its key or partition is finished first.
//
// handleEvent has two paths, so that without an observer, it allocates only a context (TestNoObserverAllocatesNothing).

// handleInOrder calls the handler for one event after the other. If the consumer stops or an event may not begin, it releases the rest.
func (r *Consumer) handleInOrder(w *worker, leases []*lease.Lease) {
	for i, l := range leases {
		if !w.acquirePlace(l) || r.isStopping() || !r.mayBegin(w.own, l) {
			r.leases.ReleaseUnstarted(leases[i:])
			return
		}
		decided, ok := r.handleEvent(w, l)
		r.demand.noteHandled(1) // for the size of the next fetch
		if !ok {
			continue
		}
		if decided.ComesAgain() {
			l.BlockLater()
		}
		r.submitInOrder(w.own, lease.Settlement{Lease: l, Decision: decided})
	}
}

// mayBegin is the last check before a handler. While the event waited in the queue, an earlier one of its key or partition may have failed, a circuit
// breaker may have opened, or its permit of the rate limiter may have expired.
func (r *Consumer) mayBegin(ctx context.Context, l *lease.Lease) bool {
	return !l.IsBlocked() && !r.breaker.MustWait(l) && r.limits.MayBegin(ctx, l)
}

// handleEvent calls the handler. It returns false if the lease was lost or given back before the handler has returned.
func (r *Consumer) handleEvent(w *worker, l *lease.Lease) (decided lease.Decision, ok bool) {
	ctx, cancel := context.WithCancelCause(l.MarkContext(w.own)) // own is the worker's context
	defer cancel(nil)
	if !l.BeginWork(cancel) {
		return lease.Decision{}, false
	}
	w.beginCall(cancel, l) // starts the timer of HandlerTimeout
	if r.report.observer == nil {
		decided, _ = r.callHandler(ctx, l)
		w.endCall()
		return decided, l.DecideOutcome()
	}
	r.observeHandler(ctx, []*lease.Lease{l}, func(ctx context.Context, outcomes []string) error {
		var err error
		decided, err = r.callHandler(ctx, l)
		ok = l.DecideOutcome()
		if ok {
			outcomes[0] = string(decided.Outcome)
		}
		return err
	})
	w.endCall()
	return decided, ok
}

// callHandler returns how to settle the event, and the error of the handler. A panic is an error, too.
func (r *Consumer) callHandler(ctx context.Context, l *lease.Lease) (decided lease.Decision, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = r.report.handlerPanicked(ctx, &l.Event, v)
			decided = r.chooseDecision(ctx, err, l)
		}
	}()
	err = r.handlers.One(ctx, l)
	return r.chooseDecision(ctx, err, l), err
}

// chooseDecision returns how to settle an event whose handler has returned err. Ctx is the context of the handler. If that was cancelled for a reason
// that is not the event's fault, the event is released, and the attempt does not count.
func (r *Consumer) chooseDecision(ctx context.Context, err error, l *lease.Lease) lease.Decision {
	d := decisionFor(err, l, r.config.Load())
	if d.Outcome == store.Acknowledge || d.Outcome == store.Release { // neither uses up an attempt
		return d
	}
	if l.Mistake() != nil { // even a release would repeat the handler's effect
		return d
	}
	cause := context.Cause(ctx)
	if errors.Is(cause, errInterrupted) {
		return r.decideInterrupted(l, 0)
	}
	isProgramStopping := r.isStopping() && errors.Is(err, context.Canceled)              // it has cancelled something that the handler uses
	isOtherEventGivenUp := errors.Is(cause, store.ErrGivenUp) && l.GivenUpError() == nil // an operator has made another event with this ctx fail
	if isProgramStopping || isOtherEventGivenUp {
		return lease.Decision{Outcome: store.Release}
	}
	hasTimedOut := d.Outcome == store.Retry && errors.Is(cause, r.timeout)
	if hasTimedOut && !strings.Contains(d.Reason, cause.Error()) { // err may only say that a context was cancelled
		d.Reason = StoredReason(cause.Error() + ": " + d.Reason)
	}
	return d
}

// observeHandler makes a call between Start and End of the observer. The call sets the outcome of each event whose lease it still
// owns in the end.
func (r *Consumer) observeHandler(
	ctx context.Context, leases []*lease.Lease, call func(ctx context.Context, outcomes []string) error,
) {
	operation := observe.Operation{
		Name: observe.OperationHandle, Stream: r.Name.Stream, Group: r.Name.Group, Consumer: r.Client.process,
		Count: len(leases), Events: make([]observe.Event, len(leases)),
	}
	for i, l := range leases {
		operation.Events[i] = l.Event
	}
	observer := r.report.observer
	ctx = observer.Start(ctx, operation)
	start := time.Now()
	result := observe.Result{Outcomes: make([]string, len(leases)), Err: errExited} // unless the call returns
	defer func() {
		result.Duration = time.Since(start)
		result.Reason = handlerReason(result.Err)
		observer.End(ctx, operation, result)
	}()
	result.Err = call(ctx, result.Outcomes)
}

// handlerReason returns "panic", "error" or "", for the observer.
func handlerReason(err error) string {
	var panicked *panicError
	switch {
	case err == nil:
		return ""
	case errors.As(err, &panicked):
		return "panic"
	}
	return "error"
}
