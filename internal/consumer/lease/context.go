package lease

import (
	"context"
	"errors"

	"github.com/rheo-go/rheo/store"
)

// The context of a handler has two jobs. It carries the leases of the events that are being handled, so that Wait can detect a handler that waits for its own group.
// And it is cancelled when the lease is lost, taken away, given up or settled, with a cause that says why. The first cause stays,
// and also cancels contexts that are made later.
//
// A consumer makes such a context for each event, and TestNoObserverAllocatesNothing in package consumer fails if that begins to allocate.

// handlingKey finds in a context the *Lease or the []*Lease of the events that its user is handling.
type handlingKey struct{}

// NewContext returns a context from which [FromContext] gets the leases. Unlike [Lease.NewContext], it is not cancelled when they end.
func NewContext(ctx context.Context, leases ...*Lease) context.Context {
	return context.WithValue(ctx, handlingKey{}, leases)
}

// MarkContext is like NewContext, but allocates nothing, because it is called for every event. The context lives inside the Lease, so call it at
// most once for a lease. To have it cancelled when the lease ends, wrap it with context.WithCancelCause, and pass cancel to [Lease.BeginWork].
func (l *Lease) MarkContext(ctx context.Context) context.Context {
	l.marked = leaseContext{Context: ctx, lease: l}
	return &l.marked
}

// leaseContext is a context with the value of [handlingKey].
type leaseContext struct {
	context.Context //nolint:containedctx // it is a context itself
	lease           *Lease
}

func (c *leaseContext) Value(key any) any {
	if _, ok := key.(handlingKey); ok {
		return c.lease
	}
	return c.Context.Value(key)
}

// FromContext returns the leases of the events that the user of the context is handling, if there are any.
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
	cause  error                   // why they were cancelled; nil until then
	cancel context.CancelCauseFunc // cancels all; nil if there are none
}

// begin takes what cancels the first context, when a handler or caller gets the event. Cancel may be nil.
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

// errSettled cancels the contexts of a lease that was settled.
var errSettled = context.Canceled

// NewContext returns a context that carries the lease, and is cancelled when the lease ends. A caller of rheo.Receiver.Receive may ask for
// any number of them, so cancel becomes a chain that cancels all.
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

// endContexts cancels the contexts of the event, also those that somebody asks for later.
func (l *Lease) endContexts(cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.contexts.end(cause)
}

// GivenUpError returns nil unless this process has learned that an operator has given up the event while it was in flight
// ([store.GiveUpInFlight]). The event becomes a dead letter once its handler has stopped.
func (l *Lease) GivenUpError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if errors.Is(l.contexts.cause, store.ErrGivenUp) {
		return l.contexts.cause
	}
	return nil
}
