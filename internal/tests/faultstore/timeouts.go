package faultstore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
)

// WithLongTimeouts gives every fetch, settlement and limit call two minutes, regardless of its context. Use it in
// real-time tests that check a consumer's exact result. A consumer normally abandons a call after 3 seconds, which a
// busy machine can exceed. The events of an abandoned fetch stay leased, so a drain would end without them.
func WithLongTimeouts(inner rheo.Store) rheo.Store {
	s := New(inner)
	s.Inject(func(ctx context.Context, c *Call, next Next) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Minute)
		defer cancel()
		return next(ctx, c)
	}, Fetch, Settle, Limits)
	return transparent{s}
}

// transparent exposes the inner store's optional interfaces.
type transparent struct{ *Store }

// Unwrap returns the inner store.
func (t transparent) Unwrap() rheo.Store { return t.inner }
