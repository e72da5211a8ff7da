package lease

import (
	"context"
	"errors"

	"github.com/rheo-go/rheo/store"
)

// A handler's context has two jobs. It carries the leases being handled, so that Wait can detect a handler that waits
// for its own group. It is also cancelled when the lease ends, with a cause that says why. The first cause wins, and
// also applies to contexts created later.
//
// A consumer creates such a context for every event, so this must not allocate (TestNoObserverAllocatesNothing).

// handlingKey is the context key for the *Lease or []*Lease being handled.
type handlingKey struct{}

// policyAttemptsKey is an alias, so that it equals the key that package rheotest declares.
type policyAttemptsKey = struct{ RheoPolicyAttempts bool }

// NewContext returns a context that carries the leases. Unlike [Lease.NewContext], it isn't cancelled when they end.
func NewContext(ctx context.Context, leases ...*Lease) context.Context {
	return context.WithValue(ctx, handlingKey{}, leases)
}

// MarkContext is like NewContext, but doesn't allocate. The context lives inside the Lease, so call it at most once per
// lease. To have it cancelled when the lease ends, wrap it with context.WithCancelCause and pass cancel to
// [Lease.BeginWork].
func (l *Lease) MarkContext(ctx context.Context) context.Context {
	l.marked = leaseContext{Context: ctx, lease: l}
	return &l.marked
}

type leaseContext struct {
	context.Context //nolint:containedctx // it is a context itself
	lease           *Lease
}

func (c *leaseContext) Value(key any) any {
	switch key.(type) {
	case handlingKey:
		return c.lease
	case policyAttemptsKey:
		return c.lease.PolicyAttempts()
	}
	return c.Context.Value(key)
}

// FromContext returns the leases that the context carries, if any.
func FromContext(ctx context.Context) []*Lease {
	switch value := ctx.Value(handlingKey{}).(type) {
	case *Lease:
		return []*Lease{value}
	case []*Lease:
		return value
	}
	return nil
}

// contexts cancels the contexts of one lease. Lease.mu guards it.
type contexts struct {
	cause  error                   // nil until cancelled
	cancel context.CancelCauseFunc // cancels all contexts; nil if there are none
}

// begin registers the handler's cancel function, which may be nil.
func (c *contexts) begin(cancel context.CancelCauseFunc) { c.cancel = cancel }

func (c *contexts) end(cause error) {
	if c.cause != nil {
		return
	}
	c.cause = cause
	if c.cancel != nil {
		c.cancel(cause)
	}
}

// errSettled is the cancellation cause for a settled lease.
var errSettled = context.Canceled

// NewContext returns a context that carries the lease and is cancelled when the lease ends. It may be called any number
// of times.
func (l *Lease) NewContext(parent context.Context) context.Context {
	ctx, cancel := context.WithCancelCause(NewContext(parent, l))
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.contexts.cause != nil {
		cancel(l.contexts.cause)
		return ctx
	}
	others := l.contexts.cancel
	if others != nil {
		l.contexts.cancel = func(cause error) {
			others(cause)
			cancel(cause)
		}
		return ctx
	}
	l.contexts.cancel = cancel
	return ctx
}

// endContexts cancels the lease's contexts, including any created later.
func (l *Lease) endContexts(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.contexts.end(cause)
}

// GivenUpError returns an error if an operator is known to have given up the event in flight ([store.GiveUpInFlight]).
// The event becomes a dead letter once its handler has stopped.
func (l *Lease) GivenUpError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if errors.Is(l.contexts.cause, store.ErrGivenUp) {
		return l.contexts.cause
	}
	return nil
}
