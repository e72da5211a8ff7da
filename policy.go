package rheo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// A policy is middleware around one type's handler. It turns a failure into RetryAfter, or into Reject if no attempt is
// left. It also notes its limits on the lease, so that the consumer doesn't end the call or the attempts sooner. The
// stores know nothing about it.
//
// Policies nest: every job runs inside an empty one (asJobWork), which leaves the lease's limits as they are.
//
// OnLastFailure runs before that Reject is stored, while this process has the lease, so a crash repeats the call
// instead of losing it. In return, the policy must call the function only if its Reject will stand. It therefore asks
// consumer.IsExcused first (TestTypePolicyPromises).

// Policy gives one event type its own attempts, timeout and retry delay, so that different kinds of job can share a
// group. Attach it to a handler with [TypeHandler.With]. A field that you leave unset keeps the behaviour of the group
// and the consumer.
//
// A policy's limits apply whether they are lower or higher than [GroupConfig].MaxAttempts and
// [ConsumerOptions].HandlerTimeout, and they affect no other type. If a field cannot take effect, the consumer keeps
// running, and logs a warning when it first handles the type.
type Policy struct {
	// MaxAttempts is how many times an event may fail before it becomes a dead letter. Errors, panics and timeouts
	// count, across all steps of a job. [Release], [Throttle], [Continue], a shutdown, a crash and a lost lease don't,
	// nor does a transaction that cannot get a connection. Set it to -1 to retry forever. Default: the group's
	// MaxAttempts.
	//
	// The limit also applies during an outage, when the circuit breaker would spare an event's last attempt. It has no
	// effect in a group with StrictOrder, or on an event whose payload cannot be decoded.
	MaxAttempts int
	// Timeout is how long one attempt, or one step, may run before its context is cancelled. [context.Cause] then
	// returns an error that wraps [context.DeadlineExceeded]. As with HandlerTimeout, time spent queuing for the
	// database does not count, so the context has no fixed deadline. Set it to -1 for no limit. Default: the
	// consumer's HandlerTimeout.
	//
	// A handler that ignores its context keeps its event until it returns, or until both Timeout and HandlerTimeout
	// have expired.
	Timeout time.Duration
	// RetryDelay returns how long to wait after the given attempt has failed with err. The first attempt is 1. It is
	// not called if the handler returned [RetryAfter] or [Reject]. Default: the group's exponential backoff.
	RetryDelay func(attempt int, err error) time.Duration
	// OnLastFailure is called when an event has failed for good, because its last attempt has failed or the handler has
	// returned [Reject]. Use it to mark a job as failed, or to notify somebody. [Type.Decode] returns the payload.
	// Optional.
	//
	// The function runs in the process that made the attempt, after an [InTx] transaction has been rolled back and just
	// before the event becomes a dead letter. Its context lasts 10 seconds, even if the attempt has timed out. If it
	// returns an error or panics, that is logged, and the event still becomes a dead letter. Setting the function makes
	// the last attempt final even during an outage, as MaxAttempts does.
	//
	// It normally runs once per dead letter, however many processes there are. If the process crashes or loses the
	// lease before the dead letter is stored, the event is redelivered, so it may run again, or the job may succeed
	// after all. It does not run for an event that is given up by hand or keeps crashing the process, or in a group
	// with StrictOrder. For cleanup that must follow every dead letter, use [Group.WatchDeadLetters].
	OnLastFailure func(ctx context.Context, d *Delivery, err error) error
}

// With returns the handler with a policy, which replaces any that it already has:
//
//	handler := rheo.Route(
//		Download.Handle(download).With(rheo.Policy{MaxAttempts: 5, OnLastFailure: markFailed}),
//		Notify.Handle(notify).With(rheo.Policy{Timeout: 10 * time.Second}),
//	)
func (h TypeHandler) With(policy Policy) TypeHandler {
	h.policy = &policy
	return h
}

// wrap returns handler itself if p is nil.
func (p *Policy) wrap(handler Handler) Handler {
	if p == nil {
		return handler
	}
	return func(ctx context.Context, d *Delivery) error {
		call := policyCall{Policy: p, delivery: d, attempt: d.Attempt, settings: settingsOf(d)}
		return call.handle(ctx, handler)
	}
}

// policyCall applies a policy to one delivery.
type policyCall struct {
	*Policy
	delivery *Delivery
	attempt  int
	settings *runSettings
}

func (c *policyCall) handle(ctx context.Context, handler Handler) error {
	c.warnIfIneffective(ctx)
	c.applyLimits()
	if c.hasMissedLastFailure() {
		return c.giveUp(ctx, errors.New(c.delivery.LastError))
	}
	err := c.catchPanic(ctx, "handler", func() error { return c.callWithTimeout(ctx, handler) })
	isRefused := errors.As(err, new(*refusalError))
	if isRefused && c.delivery.held != nil { // an event that this version doesn't understand has the group's attempts
		c.delivery.held.SetPolicyAttempts(0)
	}
	if !IsFailure(err) || consumer.IsExcused(ctx, err, c.delivery.held, c.settings.isStopping()) {
		return err
	}
	c.rememberHigherAttempts()
	var asked *consumer.OutcomeError
	hasAsked := errors.As(err, &asked)
	isRejected := hasAsked && asked.Kind == store.Reject
	switch {
	case c.settings.isStrict.Load(): // the group never gives up
	case c.awaitsLastFailure() && (isRejected || c.isLastOfDelivery()):
		return c.giveUp(ctx, err)
	case !isRefused && c.MaxAttempts > 0 && c.attempt >= c.MaxAttempts:
		return c.giveUp(ctx, err)
	}
	if c.RetryDelay == nil || hasAsked || isRefused { // wrapping a refusal would keep it from a newer process
		return err
	}
	return RetryAfter(c.RetryDelay(c.attempt, err), err)
}

// applyLimits gives the delivery the attempts and the time that the policy asks for.
func (c *policyCall) applyLimits() {
	if c.MaxAttempts != 0 && c.settings.canRaiseAttempts {
		c.delivery.held.SetPolicyAttempts(c.MaxAttempts)
	}
	if c.Timeout != 0 && c.settings.canRaiseTimeout {
		c.delivery.held.AllowTime(c.Timeout)
	}
}

// rememberHigherAttempts lets a job's later attempt have the policy's limit even if it fails in middleware, before it gets here.
func (c *policyCall) rememberHigherAttempts() {
	if c.delivery.job == nil || c.settings.higherAttempts == nil {
		return
	}
	ofGroup := consumer.RunOf(c.delivery.held).MaxAttempts()
	if ofGroup > 0 && (c.MaxAttempts < 0 || c.MaxAttempts > ofGroup) {
		c.settings.higherAttempts.Store(c.delivery.Type, c.MaxAttempts)
	}
}

// isLastOfDelivery goes by the innermost policy that has set MaxAttempts, or else by the group.
func (c *policyCall) isLastOfDelivery() bool {
	if c.delivery.held == nil {
		return false
	}
	limit := consumer.MaxAttemptsOf(c.delivery.held)
	return limit > 0 && c.attempt >= limit
}

// hasMissedLastFailure reports whether the last attempt ended without returning to the policy, because its handler hung
// or called runtime.Goexit. A high attempt number alone doesn't prove that, because an older version without the policy,
// or without a handler for the type, may have used up the attempts.
func (c *policyCall) hasMissedLastFailure() bool {
	isOverLimit := c.MaxAttempts > 0 && c.attempt > c.MaxAttempts
	return isOverLimit && !c.settings.isStrict.Load() && consumer.NeverReturned(c.delivery.LastError)
}

// awaitsLastFailure reports whether anybody must learn of the last failure before the dead letter is stored.
func (c *policyCall) awaitsLastFailure() bool { return c.OnLastFailure != nil || c.delivery.job != nil }

// lastFailureTimeout is how long the consumer waits for a handler whose HandlerTimeout has expired.
const lastFailureTimeout = 10 * time.Second

// giveUp fails the job, calls OnLastFailure and returns the rejection, unless the event turns out not to have failed for good.
func (c *policyCall) giveUp(ctx context.Context, err error) error {
	if !c.awaitsLastFailure() {
		return Reject(err)
	}
	ctx = context.WithoutCancel(ctx)
	if l := c.delivery.held; l != nil {
		ctx, cancel := context.WithTimeout(ctx, lastFailureTimeout)
		defer cancel()
		err = leaveToPeers(ctx, err, l)
		if !IsFailure(err) || l.IsAckedTx() && c.hasCommitted(ctx) {
			return err
		}
	}
	hasFailed := c.delivery.job == nil || c.delivery.job.Fail(err)
	if hasFailed && c.OnLastFailure != nil {
		c.callOnLastFailure(ctx, err)
	}
	if errors.Is(err, context.Canceled) { // a shutdown that has started in the meantime would excuse this error
		return Reject(errors.New(err.Error()))
	}
	return Reject(err)
}

func (c *policyCall) callOnLastFailure(ctx context.Context, err error) {
	ctx, cancel := context.WithTimeout(ctx, lastFailureTimeout)
	defer cancel()
	failure := c.catchPanic(ctx, "OnLastFailure", func() error { return c.OnLastFailure(ctx, c.delivery, err) })
	if failure != nil {
		c.log(ctx, slog.LevelError, "OnLastFailure has failed and is not called again; the event becomes a dead letter",
			slog.String("error", consumer.StoredReason(failure.Error())))
	}
}

// hasCommitted reports whether the transaction that acknowledged the event is known to have committed. The handler's
// error doesn't tell, because it may come from the commit or from later work.
func (c *policyCall) hasCommitted(ctx context.Context) bool {
	l := c.delivery.held
	state, err := groupOf(consumer.RunOf(l)).StateOf(ctx, Event{Partition: l.Event.Partition, Sequence: l.Event.Sequence})
	return err == nil && state.State != StateInFlight && state.State != StateWaiting && state.State != StateFailed
}

// warnIfIneffective logs each field that the group's or the consumer's settings override.
func (c *policyCall) warnIfIneffective(ctx context.Context) {
	if c.settings.isStrict.Load() && (c.MaxAttempts > 0 || c.OnLastFailure != nil) {
		c.warnOnce(ctx, "Policy.MaxAttempts and OnLastFailure have no effect, because a group with StrictOrder never gives up; "+
			"remove them, or handle the type in another group")
	}
	if c.delivery.held == nil {
		return
	}
	attempts := consumer.RunOf(c.delivery.held).MaxAttempts()
	if !c.settings.canRaiseAttempts && attempts > 0 && (c.MaxAttempts < 0 || c.MaxAttempts > attempts) {
		c.warnOnce(ctx, fmt.Sprintf("Policy.MaxAttempts is %d, but the group gives up after %d attempts in a receiver, in a batch handler "+
			"and on a store without IgnoresMaxAttempts; raise GroupConfig.MaxAttempts", c.MaxAttempts, attempts))
	}
	timeout := c.settings.handlerTimeout
	if !c.settings.canRaiseTimeout && timeout > 0 && (c.Timeout < 0 || c.Timeout > timeout) {
		c.warnOnce(ctx, fmt.Sprintf("Policy.Timeout is %v, but the consumer cancels every batch after %v; raise ConsumerOptions.HandlerTimeout",
			c.Timeout, timeout))
	}
}

func (c *policyCall) warnOnce(ctx context.Context, message string) {
	_, hasWarned := c.settings.warnings.LoadOrStore([2]string{c.delivery.Type, message}, true)
	if !hasWarned {
		c.log(ctx, slog.LevelWarn, message)
	}
}

func (c *policyCall) log(ctx context.Context, level slog.Level, message string, attrs ...slog.Attr) {
	d := c.delivery
	logger := slog.Default()
	if d.held != nil {
		logger = groupOf(consumer.RunOf(d.held)).stream.client.logger
	}
	event := []slog.Attr{slog.String("stream", d.Stream), slog.String("group", d.Group), slog.String("type", d.Type), slog.String("event", d.ID)}
	logger.LogAttrs(ctx, level, message, append(event, attrs...)...)
}

// runSettings is what a policy needs to know about the consumer or receiver that calls it.
type runSettings struct {
	// A consumer sets these before its handlers start. They stay zero for a receiver.
	canRaiseAttempts bool
	canRaiseTimeout  bool
	handlerTimeout   time.Duration
	stopping         <-chan struct{}
	companion        storehook.Companion[Delivery]
	higherAttempts   *sync.Map // see [Consumer]

	isStrict atomic.Bool // the group had StrictOrder when the run last read it
	warnings sync.Map    // the type names and messages that have been logged
}

func settingsOfRun(r *consumer.Run) *runSettings { return r.Group.(consumedGroup).settings }

// settingsOf returns empty settings for a delivery that a test has constructed.
func settingsOf(d *Delivery) *runSettings {
	if d.held == nil {
		return new(runSettings)
	}
	return settingsOfRun(consumer.RunOf(d.held))
}

func (s *runSettings) isStopping() bool {
	select {
	case <-s.stopping:
		return true
	default:
		return false
	}
}

// A timeout or a panic under a policy is turned into an error, so that the policy can treat it like any other failure.

// callWithTimeout calls the handler. If either timeout has expired, it names that timeout in the handler's error, which
// may say only "context canceled".
func (c *policyCall) callWithTimeout(ctx context.Context, handler Handler) error {
	if c.Timeout > 0 {
		var cancel context.CancelCauseFunc
		ctx, cancel = context.WithCancelCause(ctx)
		timeWorked := startWorkClock(c.delivery)
		var watcher sync.WaitGroup
		watcher.Go(func() { cancelAfterWork(ctx, cancel, c.Timeout, timeWorked) })
		defer watcher.Wait()
		defer cancel(nil)
	}
	err := handler(ctx, c.delivery)
	cause := context.Cause(ctx)
	if IsFailure(err) && errors.Is(cause, context.DeadlineExceeded) && !strings.Contains(err.Error(), cause.Error()) {
		return fmt.Errorf("%w: %w", cause, err)
	}
	return err
}

// cancelAfterWork returns once ctx is cancelled, and cancels it when timeWorked reaches the timeout.
func cancelAfterWork(ctx context.Context, cancel context.CancelCauseFunc, timeout time.Duration, timeWorked func() time.Duration) {
	const shortestWait = 10 * time.Millisecond // or we would spin if the handler started queuing just before its timeout
	for left := timeout; left > 0; left = timeout - timeWorked() {
		select {
		case <-time.After(max(left, min(shortestWait, timeout))):
		case <-ctx.Done():
			return
		}
	}
	cancel(&policyTimeoutError{after: timeout})
}

// startWorkClock returns a function that measures the time from now on, without the handler's waits for the database.
func startWorkClock(d *Delivery) (timeWorked func() time.Duration) {
	l := d.held
	start := time.Now()
	if l == nil {
		return func() time.Duration { return time.Since(start) }
	}
	queuedBefore := l.TimeQueued()
	return func() time.Duration { return time.Since(start) - (l.TimeQueued() - queuedBefore) }
}

type policyTimeoutError struct{ after time.Duration }

func (e *policyTimeoutError) Error() string {
	return fmt.Sprintf("the handler has worked longer than its Policy.Timeout of %v", e.after)
}

func (e *policyTimeoutError) Unwrap() error { return context.DeadlineExceeded }

// catchPanic logs a panic of the named function, and returns it as an error in the format that the consumer stores.
func (c *policyCall) catchPanic(ctx context.Context, name string, call func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			message := consumer.StoredReason(fmt.Sprintf("%s panicked: %v", name, v))
			c.log(ctx, slog.LevelError, message, slog.String("stack", string(debug.Stack())))
			err = caughtPanicError(consumer.PanicReason(message))
		}
	}()
	return call()
}

type caughtPanicError string

func (e caughtPanicError) Error() string { return string(e) }

// Panicked tells package rheotest that the error stands for a panic.
func (caughtPanicError) Panicked() bool { return true }

// reportCaughtPanics keeps the panics that a policy catches in the observer's metrics. It returns nil for nil.
func reportCaughtPanics(observer observe.Observer) observe.Observer {
	if observer == nil {
		return nil
	}
	return caughtPanicObserver{observer}
}

type caughtPanicObserver struct{ observe.Observer }

// End implements [observe.Observer].
func (o caughtPanicObserver) End(ctx context.Context, operation observe.Operation, result observe.Result) {
	if result.Err != nil && errors.As(result.Err, new(caughtPanicError)) {
		result.Reason = "panic"
	}
	o.Observer.End(ctx, operation, result)
}
