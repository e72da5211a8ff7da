package rheotest

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Result describes the outcome of one handler call.
type Result struct {
	// Event is the event that the handler received, with its ID and sequence number.
	Event rheo.Event
	// Outcome is "acknowledge", "retry", "reject" or "release". If the last attempt fails, it is "retry", although the
	// event becomes a dead letter. In a group with StrictOrder, the outcome of [rheo.Reject] is also "retry".
	Outcome store.Outcome
	// Delay is the duration that the handler passed to [rheo.RetryAfter], [rheo.Release], [rheo.Throttle] or
	// [rheo.ThrottleGroup].
	Delay time.Duration
	// Err is the error that the handler returned. A panic is also reported as an error.
	Err error
	// Attempt is 1 for the first attempt.
	Attempt int
	// Continues is true if the handler returned [rheo.Continue], and Progress is the value that it passed. The
	// outcome is then "release".
	Continues bool
	Progress  string
	// JobResult and JobProgress are what the handler last passed to jobs.SetResult and jobs.SetProgress.
	JobResult, JobProgress string
	// ThrottlesKey is true after [rheo.Throttle], and ThrottlesGroup after [rheo.ThrottleGroup]. The outcome is then
	// "release".
	ThrottlesKey, ThrottlesGroup bool
	// Panicked is true if the handler panicked.
	Panicked bool
	// IsLastAttempt is true if the event has no attempts left, so that a "retry" outcome makes it a dead letter.
	IsLastAttempt bool
	// Interruption is the reason why the handler's context was cancelled before it returned, or empty if it was
	// not. Outcome reflects how the consumer treats the handler's result in that situation.
	Interruption Interruption
}

// Interruption is a reason for a consumer to cancel a handler's context.
type Interruption string

const (
	// GivenUp means that [rheo.Group.GiveUpInFlight] was called. The event is rejected, whatever the handler returns.
	GivenUp Interruption = "given up"
	// TimedOut means that HandlerTimeout expired. The handler's result is treated as usual.
	TimedOut Interruption = "timed out"
	// Stopped means that StopTimeout expired during a shutdown. An error releases the event without using up an
	// attempt.
	Stopped Interruption = "stopped"
	// LeaseLost means that another consumer took over the event. The handler's result is ignored, so the outcome is
	// empty.
	LeaseLost Interruption = "lease lost"
)

// causes maps each interruption to the cause with which a consumer cancels the handler's context.
var causes = map[Interruption]error{
	GivenUp:   fmt.Errorf("%w: %w", rheo.ErrStaleLease, rheo.ErrGivenUp),
	TimedOut:  context.DeadlineExceeded,
	Stopped:   rheo.ErrClosed,
	LeaseLost: rheo.ErrStaleLease,
}

func findInterruption(ctx context.Context) Interruption {
	cause := context.Cause(ctx)
	switch {
	case errors.Is(cause, rheo.ErrGivenUp):
		return GivenUp
	case errors.Is(cause, rheo.ErrStaleLease):
		return LeaseLost
	case errors.Is(cause, context.DeadlineExceeded):
		return TimedOut
	case errors.Is(cause, rheo.ErrClosed):
		return Stopped
	}
	return ""
}

// String describes the decision in one line, for example "acknowledge", "reject: no such customer", "release after
// 1m0s", "throttle key for 1m0s", "continue: page 2" or "retry after 1h0m0s: card service is down". An interruption
// comes first, as in "stopped, release".
func (r Result) String() string {
	switch {
	case r.Interruption == GivenUp, r.Interruption == LeaseLost:
		return string(r.Interruption)
	case r.Interruption != "":
		return string(r.Interruption) + ", " + r.describeOutcome()
	}
	return r.describeOutcome()
}

func (r Result) describeOutcome() string {
	switch {
	case r.Continues:
		return "continue: " + r.Progress
	case r.ThrottlesKey:
		return "throttle key for " + r.Delay.String()
	case r.ThrottlesGroup:
		return "throttle group for " + r.Delay.String()
	}
	text := string(r.Outcome)
	if r.Delay > 0 {
		text += " after " + r.Delay.String()
	}
	if r.Err != nil && (r.Outcome == store.Retry || r.Outcome == store.Reject) {
		text += ": " + r.Err.Error()
	}
	return text
}

// isHopeless reports whether a group without StrictOrder would have made the event a dead letter by default.
func (r Result) isHopeless(ctx context.Context) bool {
	const defaultMaxAttempts = 25
	asked := newResult(context.WithoutCancel(ctx), &rheo.Delivery{}, r.Err).Outcome
	return r.Outcome == store.Retry && (asked == store.Reject || r.Attempt >= defaultMaxAttempts)
}

// newResult interprets a handler's error as a consumer would, given the handler's context.
func newResult(ctx context.Context, d *rheo.Delivery, err error) Result {
	result := Result{Event: d.Event, Outcome: store.Retry, Err: err, Attempt: d.Attempt, Interruption: findInterruption(ctx)}
	var caught interface{ Panicked() bool } // a rheo.Policy returns a panic as an error
	result.Panicked = errors.As(err, &caught) && caught.Panicked()
	var asked interface {
		Outcome() (store.Outcome, time.Duration)
		Progress() (string, bool)
		Throttles() (key, group bool)
	}
	switch {
	case result.Interruption == GivenUp:
		result.Outcome = store.Reject
	case result.Interruption == LeaseLost:
		result.Outcome = ""
	case err == nil:
		result.Outcome = store.Acknowledge
	case errors.As(err, &asked):
		result.Outcome, result.Delay = asked.Outcome()
		result.Progress, result.Continues = asked.Progress()
		result.ThrottlesKey, result.ThrottlesGroup = asked.Throttles()
	}
	if result.Interruption == Stopped && (result.Outcome == store.Retry || result.Outcome == store.Reject) {
		result.Outcome = store.Release
		result.Delay = 0
	}
	return result
}

// jobOutput receives what a handler passes to jobs.SetResult and jobs.SetProgress, which find it in the context.
type jobOutput struct{ result, progress atomic.Pointer[string] }

// jobOutputKey is an alias, so that it equals the key that package jobs declares.
type jobOutputKey = struct{ RheoJobOutput bool }

func (o *jobOutput) SetResult(result string)     { o.result.Store(&result) }
func (o *jobOutput) SetProgress(progress string) { o.progress.Store(&progress) }
