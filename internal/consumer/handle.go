package consumer

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// This file calls the user's handler for single events, and submits the result as a decision, such as acknowledge or
// retry. batch.go does the same for a BatchHandler.
//
// Other goroutines may take an event away at any time, for example if its lease is lost, so the order of the steps
// matters:
//
//   - Lease.BeginWork must succeed before the handler is called.
//   - Lease.DecideOutcome, which claims the right to settle, must succeed before the decision is submitted.
//   - Lease.BlockLater must be called before a failure is submitted, so that no later event can overtake it.
//
// handleEvent has a separate path without an observer, which allocates only a context (TestNoObserverAllocatesNothing).

// handleInOrder handles the events one at a time. If the consumer stops or an event may not start, it releases the
// rest.
func (r *Consumer) handleInOrder(w *worker, leases []*lease.Lease) {
	for i, l := range leases {
		if !w.acquireSlot(l) || !w.acquirePermit(l) || r.isStopping() || !r.mayBegin(w.own, l) {
			r.leases.ReleaseUnstarted(leases[i:])
			return
		}
		decided, ok := r.handleEvent(w, l)
		r.demand.noteHandled(1)
		if !ok {
			continue
		}
		if decided.ComesAgain() {
			l.BlockLater()
		}
		r.submitInOrder(w.own, lease.Settlement{Lease: l, Decision: decided})
	}
}

// mayBegin is the last check before a handler starts. While the event was queued, an event ordered before it may have
// failed, a circuit may have opened, or its permit may have expired.
func (r *Consumer) mayBegin(ctx context.Context, l *lease.Lease) bool {
	return r.awaitEarlier(ctx, l) && !l.IsBlocked() && !r.breaker.MustWait(l) && r.limits.MayBegin(ctx, l)
}

// handleEvent calls the handler. It returns false if the lease was lost or released before the handler returned.
func (r *Consumer) handleEvent(w *worker, l *lease.Lease) (decided lease.Decision, ok bool) {
	ctx, cancel := context.WithCancelCause(l.MarkContext(w.own))
	defer cancel(nil)
	if !l.BeginWork(cancel) {
		return lease.Decision{}, false
	}
	w.beginCall(cancel, l) // starts the HandlerTimeout timer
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

// callHandler returns the decision and the handler's error. It turns a panic into an error.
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

// chooseDecision returns how to settle an event whose handler returned err. If the handler's context was cancelled
// through no fault of the event, the event is released without using up an attempt.
func (r *Consumer) chooseDecision(ctx context.Context, err error, l *lease.Lease) lease.Decision {
	d := decisionFor(err, l, r.config.Load())
	if d.Outcome == store.Acknowledge || d.Outcome == store.Release { // neither uses up an attempt
		return d
	}
	cause := context.Cause(ctx)
	if errors.Is(cause, errInterrupted) {
		return r.decideInterrupted(l, 0)
	}
	// Giving up one event of a batch cancels the context for all of them.
	isOtherEventGivenUp := errors.Is(cause, store.ErrGivenUp) && l.GivenUpError() == nil
	if isCausedByShutdown(err, r.isStopping()) || isOtherEventGivenUp {
		return lease.Decision{Outcome: store.Release}
	}
	hasTimedOut := d.Outcome == store.Retry && errors.As(cause, new(*handlerTimeoutError))
	if hasTimedOut && !strings.Contains(d.Reason, cause.Error()) { // err may say only "context canceled"
		d.Reason = StoredReason(cause.Error() + ": " + d.Reason)
	}
	return d
}

// isCausedByShutdown reports whether a program that is shutting down may have cancelled something that the handler uses.
func isCausedByShutdown(err error, isStopping bool) bool {
	return isStopping && errors.Is(err, context.Canceled)
}

// IsExcused reports whether a handler's failure will be ignored, or settled without counting the attempt. It lets
// middleware predict what chooseDecision and the lease will do. l is nil if a test has constructed the delivery.
func IsExcused(ctx context.Context, err error, l *lease.Lease, isStopping bool) bool {
	cause := context.Cause(ctx)
	if errors.Is(cause, errkind.ErrClosed) || errors.Is(cause, errkind.ErrStaleLease) || isCausedByShutdown(err, isStopping) {
		return true
	}
	var asked *OutcomeError
	isRejected := errors.As(err, &asked) && asked.Kind == store.Reject
	if errors.Is(err, dbpool.ErrNotBegun) && !isRejected {
		return true
	}
	if l == nil {
		return false
	}
	isLostInTx := errors.Is(err, errkind.ErrStaleLease) && l.HasBegunTx() // AckTx can find out before the context is cancelled
	return isLostInTx || l.IsEarly() || l.IsDecided() || l.IsRepeated() || l.GivenUpError() != nil
}

// observeHandler runs call between the observer's Start and End. Call must set the outcome of each event whose lease it
// still owns.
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
	result := observe.Result{Outcomes: make([]string, len(leases)), Err: errExited} // replaced if call returns
	defer func() {
		result.Duration = time.Since(start)
		result.Reason = handlerReason(result.Err)
		result.RoutedType = combineRoutedTypes(leases)
		observer.End(ctx, operation, result)
	}()
	result.Err = call(ctx, result.Outcomes)
}

func combineRoutedTypes(leases []*lease.Lease) string {
	first := leases[0].RoutedType()
	for _, l := range leases[1:] {
		if l.RoutedType() != first {
			return observe.MixedTypes
		}
	}
	return first
}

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
