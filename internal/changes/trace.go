// Package changes finds out what a call has changed in the settings of a stream or a group.
//
// Only the store sees the old and the new settings together, in the atomic step that replaces them. Only the client has the logger and the
// name of the process. The methods of rheo.Store have no place for either, so a [Trace] travels in the context:
//
//	trace := &changes.Trace[rheo.GroupConfig]{Author: changes.Author{Process: "billing-7", Time: time.Now()}}
//	err := store.EnsureGroup(trace.AddTo(ctx), ...) // package settings calls trace.Report
//	result := trace.Result()                        // MaxAttempts was 25, and is 3
//
// Other arguments for package settings travel the same way, each with a file of its own.
// Package rheo imports this package, so the configuration is a type parameter.
package changes

import (
	"context"
	"sync/atomic"
	"time"
)

// Author says which process makes a change, and when.
type Author struct {
	Process string
	Time    time.Time
}

// Result describes the effect of a call on a configuration C. If it has changed nothing, Before equals After.
type Result[C any] struct {
	IsNew         bool // the call has created the stream or the group, and Before is zero
	Before, After C
}

// Trace follows one call that may change a configuration C.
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

// Report notes what the store is about to write. If another process is faster, the store tries again, and the last report counts. T may be nil.
func (t *Trace[C]) Report(r Result[C]) {
	if t != nil {
		t.result.Store(&r)
	}
}

// Result returns the last report, or nil if there was none.
func (t *Trace[C]) Result() *Result[C] { return t.result.Load() }
