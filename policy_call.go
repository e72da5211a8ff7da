package rheo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// This file turns a timeout or a panic under a policy into an error, so that policy.go can treat it like any other
// failure.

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
	if IsFailure(err) && errors.Is(cause, context.DeadlineExceeded) && !errors.Is(err, cause) {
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
			message := fmt.Sprintf("%s panicked: %v", name, v)
			c.log(ctx, slog.LevelError, message, slog.String("stack", string(debug.Stack())))
			message = strings.ToValidUTF8(message[:min(len(message), store.MaxReasonBytes/2)], "") // leaves room for the stack
			err = caughtPanicError(message + describeUserFrames())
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

// describeUserFrames returns the innermost frames outside Rheo and the standard library, each on a new line.
func describeUserFrames() string {
	const (
		maxLines  = 5
		maxFrames = 64
	)
	callers := make([]uintptr, maxFrames)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	ofCallers, more := frames.Next()
	libraryDir := path.Dir(path.Dir(ofCallers.File)) + "/"
	module := reflect.TypeFor[Policy]().PkgPath()
	var stack strings.Builder
	for lines := 0; more && lines < maxLines; {
		var f runtime.Frame
		f, more = frames.Next()
		isRheo := hasAnyPrefix(f.Function, module+".", module+"/internal/consumer.", module+"/internal/dbpool.", module+"/store/")
		isLibrary := strings.HasPrefix(f.Function, "runtime.") || strings.HasPrefix(f.File, libraryDir)
		if !isRheo && !isLibrary {
			fmt.Fprintf(&stack, "\n%s %s:%d", path.Base(f.Function), path.Base(f.File), f.Line)
			lines++
		}
	}
	return stack.String()
}

// hasNeverReturned recognizes the reasons that the consumer stores for a handler that never returned. Only their text
// reaches the next delivery (TestTypePolicyWithHandlerThatNeverReturns).
func hasNeverReturned(reason string) bool {
	duration, hasTimedOut := strings.CutPrefix(reason, "the handler has worked longer than its HandlerTimeout of ")
	hasError := strings.Contains(duration, ":")
	return hasTimedOut && !hasError || strings.HasPrefix(reason, "handler panicked: runtime.Goexit")
}

func hasAnyPrefix(s string, prefixes ...string) bool {
	for _, prefix := range prefixes {
		if strings.HasPrefix(s, prefix) {
			return true
		}
	}
	return false
}
