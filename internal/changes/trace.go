// Package changes finds out what a call changed in the settings of a stream or group.
//
// Only the store sees the old and new settings together, in the atomic step that replaces them, but only the client has
// the logger and the process name. The methods of rheo.Store have no parameters or results for any of these, so a
// [Trace] carries them in the context:
//
//	trace := &changes.Trace[rheo.GroupConfig]{Author: changes.Author{Process: "billing-7", Time: time.Now()}}
//	err := store.EnsureGroup(trace.AddTo(ctx), ...) // package settings calls trace.Report
//	result := trace.Result()                        // MaxAttempts was 25, and is 3
//
// Other arguments for package settings also travel in the context, and each has its own file here. The configuration is
// a type parameter because this package cannot import rheo, which imports it.
package changes

import (
	"context"
	"sync/atomic"
	"time"
)

// Author says which process is making a change, and when.
type Author struct {
	Process string
	Time    time.Time
}

// Result describes a call's effect on a configuration of type C. If the call changed nothing, Before equals After.
type Result[C any] struct {
	IsNew         bool // the call created the stream or group, so Before is zero
	Before, After C
}

// Trace follows one call that may change a configuration of type C.
type Trace[C any] struct {
	Author Author
	result atomic.Pointer[Result[C]]
}

type traceKey[C any] struct{}

// AddTo returns a context that carries the trace.
func (t *Trace[C]) AddTo(ctx context.Context) context.Context {
	return context.WithValue(ctx, traceKey[C]{}, t)
}

// FindTrace returns the trace that ctx carries, or nil.
func FindTrace[C any](ctx context.Context) *Trace[C] {
	t, _ := ctx.Value(traceKey[C]{}).(*Trace[C])
	return t
}

// Report records what the store is about to write. A store that loses a race with another process retries and reports
// again, so only the last report counts. The receiver may be nil.
func (t *Trace[C]) Report(r Result[C]) {
	if t != nil {
		t.result.Store(&r)
	}
}

// Result returns the last report, or nil if there was none.
func (t *Trace[C]) Result() *Result[C] { return t.result.Load() }
