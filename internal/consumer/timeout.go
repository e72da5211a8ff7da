package consumer

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/activity"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// This file deals with handlers that don't return, because they exceed HandlerTimeout or call runtime.Goexit. Each
// worker has one timer, and wraps each handler call in beginCall and endCall:
//
//	state       when the timer fires                                 next state
//	noCall      nothing
//	inTime      the handler's context is cancelled                   cancelled, for timeoutGrace
//	cancelled   the events are retried, the worker is replaced, and its transaction is aborted
//
// The timer races with the handler's return, so enforceTimeout checks the state and the time under the lock, and each
// lease decides who was first (TakeAway or DecideOutcome). A replaced worker's late result is ignored
// (TestHangingHandler).

// DefaultHandlerTimeout applies unless the options have one.
const DefaultHandlerTimeout = 15 * time.Minute

// timeoutGrace is how long a handler has to return after HandlerTimeout has cancelled its context, before its worker is
// replaced.
const timeoutGrace = 10 * time.Second

// handlerCall is a worker's current call. It is guarded by worker.mu.
type handlerCall struct {
	state   callState
	timeout *handlerTimeoutError
	cancel  context.CancelCauseFunc // cancels the handler's context
	leases  []*lease.Lease          // reused for the next call
	due     time.Time               // when the timer fires
	excused time.Duration           // total extension granted by excuseQueueing
}

type callState int

const (
	noCall callState = iota
	inTime
	cancelled
)

// beginCall starts the timeout for a handler call.
func (w *worker) beginCall(cancel context.CancelCauseFunc, leases ...*lease.Lease) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.call.state = inTime
	w.call.excused = 0
	w.call.cancel = cancel
	w.call.leases = append(w.call.leases[:0], leases...)
	for _, l := range leases {
		l.AfterAbandon = w.afterAbandon
		l.Worker = w
	}
	w.call.timeout = w.run.timeout
	w.startTimer(w.call.timeout.after)
}

// ExtendTimeout implements [lease.Worker].
func (w *worker) ExtendTimeout(l *lease.Lease, timeout time.Duration) {
	const margin = time.Second // lets the policy cancel the handler first
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.call.state == inTime && slices.Contains(w.call.leases, l) && time.Until(w.call.due) <= timeout {
		w.call.timeout = &handlerTimeoutError{after: timeout, isOfPolicy: true}
		w.startTimer(timeout + margin)
	}
}

// startTimer requires w.mu.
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
	clear(w.call.leases) // don't keep events in memory while idle
}

// enforceTimeout runs in the timer's goroutine.
func (w *worker) enforceTimeout() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Now().Before(w.call.due) { // the timer fired for the previous call
		return
	}
	switch w.call.state {
	case noCall: // the handler has just returned
	case inTime:
		if w.excuseQueueing() {
			return
		}
		w.call.state = cancelled
		w.call.cancel(w.call.timeout)
		w.startTimer(timeoutGrace)
	case cancelled:
		w.run.retryHanging(w.handling, w.call.leases, w.call.timeout)
		w.replace()
	}
}

// excuseQueueing extends the timeout by the time that the handler has queued for the database, so that the event keeps
// its attempt and its position in that queue. The extension is limited, because the handler ahead of it may be hanging.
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

// replaceExited treats a handler that called runtime.Goexit as if it had panicked.
func (w *worker) replaceExited() {
	w.timer.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isReplaced {
		return
	}
	if w.call.state == noCall { // a panic outside the handler, which will end the process
		return
	}
	w.call.state = noCall // disarms a timer that has already fired
	leases := w.call.leases
	err := w.run.report.handlerPanicked(w.handling, &leases[0].Event, errExited.value)
	decisions := w.run.decisionsFor(w.handling, leases, slices.Repeat([]error{err}, len(leases)))
	w.run.submit(decideAll(leases, decisions, nil)...)
	w.replace()
}

func (r *Consumer) retryHanging(ctx context.Context, leases []*lease.Lease, timeout error) {
	var taken []lease.Settlement
	for _, l := range leases {
		l.BlockLater() // later events must not overtake the retry
		if l.TakeAway(timeout) {
			retry := lease.Decision{Outcome: store.Retry, Reason: timeout.Error(), Delay: r.config.Load().retryDelay(l), IsBackoff: true}
			taken = append(taken, lease.Settlement{Lease: l, Decision: retry})
		}
	}
	r.submit(taken...)
	r.report.logHangingHandlers(ctx, taken, "a handler is still running 10s after its HandlerTimeout, so its events are retried; "+
		"make it return when its context is canceled")
}

// handlerTimeoutError cancels a handler's context when HandlerTimeout expires.
type handlerTimeoutError struct {
	after      time.Duration
	isOfPolicy bool
}

const handlerTimeoutPrefix = "the handler has worked longer than its HandlerTimeout of "

func (e *handlerTimeoutError) Error() string {
	if e.isOfPolicy {
		return handlerTimeoutPrefix + e.after.String() + ", which comes from its Policy.Timeout"
	}
	return handlerTimeoutPrefix + e.after.String()
}

func (e *handlerTimeoutError) Unwrap() error { return context.DeadlineExceeded }

// NeverReturned reports whether a stored reason belongs to a handler that hung or called runtime.Goexit. It has to
// recognize the text, because nothing else reaches the next delivery (TestTypePolicyWithHandlerThatNeverReturns).
func NeverReturned(reason string) bool {
	duration, hasTimedOut := strings.CutPrefix(reason, handlerTimeoutPrefix)
	hasError := strings.Contains(duration, ":") // chooseDecision appends the error of a handler that has returned
	return hasTimedOut && !hasError || strings.HasPrefix(reason, errExited.Error())
}
