package consumer

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// This file ends the calls of a handler that does not return: after HandlerTimeout, or after runtime.Goexit.
// Each worker (workers.go) has one timer, and reports each call of the handler with beginCall and endCall:
//
//	state       when the timer fires                                         next state
//	noCall      nothing
//	inTime      the context of the handler is cancelled                      cancelled, for timeoutGrace
//	cancelled   the events are retried, and the worker is replaced
//
// The timer races with the handler that returns. So enforceTimeout checks the state and the time under the lock, and each lease decides who was first
// (TakeAway or DecideOutcome). The late result of a replaced worker is ignored (TestHangingHandler).

// timeoutGrace is how long a handler may still work after HandlerTimeout has cancelled its context. Then another worker replaces it.
const timeoutGrace = 10 * time.Second

// handlerCall is the current call of a worker. The worker's lock guards it.
type handlerCall struct {
	state   callState
	cancel  context.CancelCauseFunc // cancels the context of the handler
	leases  []*lease.Lease          // the events of the handler; the slice is reused for the next call
	due     time.Time               // when the timer fires
	excused time.Duration           // by how much excuseQueueing has extended the call
}

type callState int

const (
	noCall callState = iota
	inTime
	cancelled
)

// beginCall starts the timer for a call of the handler. Cancel cancels the context of the handler.
func (w *worker) beginCall(cancel context.CancelCauseFunc, leases ...*lease.Lease) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.call.state = inTime
	w.call.excused = 0
	w.call.cancel = cancel
	w.call.leases = append(w.call.leases[:0], leases...)
	w.startTimer(w.run.timeout.after)
}

// startTimer starts the timer. The caller holds the lock.
func (w *worker) startTimer(d time.Duration) {
	w.call.due = time.Now().Add(d)
	w.timer.Reset(d)
}

func (w *worker) endCall() {
	w.timer.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.call.state = noCall
	w.call.cancel = nil
	clear(w.call.leases) // an idle worker must not keep events in memory
}

// enforceTimeout runs in the timer's goroutine.
func (w *worker) enforceTimeout() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Now().Before(w.call.due) { // the timer has fired for the call before
		return
	}
	switch w.call.state {
	case noCall: // the handler has just returned
	case inTime:
		if w.excuseQueueing() {
			return
		}
		w.call.state = cancelled
		w.call.cancel(w.run.timeout)
		w.startTimer(timeoutGrace)
	case cancelled:
		w.run.retryHanging(w.handling, w.call.leases)
		w.replace()
	}
}

// excuseQueueing extends the call by the time that its handler has queued for the database, so that the event keeps its
// attempt and its position in that queue. The extension has a limit, because the handler ahead of it may be hanging.
func (w *worker) excuseQueueing() (isExtended bool) {
	var queued time.Duration
	for _, l := range w.call.leases {
		queued += l.TimeQueued()
	}
	extension := min(queued, activity.DefaultCallLimit) - w.call.excused
	if extension <= 0 {
		return false
	}
	w.call.excused += extension
	w.startTimer(extension)
	return true
}

// replaceExited treats a handler that ends the goroutine of the worker like one that panics.
func (w *worker) replaceExited() {
	w.timer.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isReplaced {
		return
	}
	if w.call.state == noCall { // it is a panic outside the handler, which ends the process
		return
	}
	w.call.state = noCall // a timer that has fired already must do nothing
	leases := w.call.leases
	err := w.run.report.handlerPanicked(w.handling, &leases[0].Event, errExited.value)
	decisions := w.run.decisionsFor(w.handling, leases, slices.Repeat([]error{err}, len(leases)))
	w.run.submit(decideAll(leases, decisions, nil)...)
	w.replace()
}

// retryHanging retries the events of a handler that does not return.
func (r *Consumer) retryHanging(ctx context.Context, leases []*lease.Lease) {
	var taken []lease.Settlement
	for _, l := range leases {
		l.BlockLater() // if order matters, the events fetched behind this one must not overtake its retry
		if l.TakeAway(r.timeout) {
			retry := lease.Decision{Outcome: store.Retry, Reason: r.timeout.Error(), Delay: r.config.Load().retryDelay(l), IsBackoff: true}
			taken = append(taken, lease.Settlement{Lease: l, Decision: retry})
		}
	}
	r.submit(taken...)
	r.report.logHangingHandlers(ctx, taken, "a handler is still running 10s after its HandlerTimeout, so its events are retried; "+
		"make it return when its context is canceled")
}

// handlerTimeoutError is why the context of a handler is cancelled when HandlerTimeout is over.
type handlerTimeoutError struct{ after time.Duration }

func (e *handlerTimeoutError) Error() string {
	return fmt.Sprintf("the handler has worked longer than its HandlerTimeout of %v", e.after)
}

func (e *handlerTimeoutError) Unwrap() error { return context.DeadlineExceeded }
