package faultstore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A [Store] hides most of its inner store's optional interfaces, so that a client uses its fallbacks. This file exposes
// them.

// The operations that [Store.WithOptional] adds.
const (
	FindDue       Op = "store.find_due"
	SaveHeartbeat Op = "store.save_heartbeat"
)

// WithOptional exposes all optional interfaces of the innermost store, which must be a [store.DueFinder] and a
// [store.HeartbeatKeeper]. Of the added methods, only FindDue and SaveHeartbeat are subject to faults.
func (s *Store) WithOptional() rheo.Store { return optional{s} }

type optional struct{ *Store }

// Unwrap returns the inner store.
func (o optional) Unwrap() rheo.Store {
	if inner, ok := o.inner.(*Store); ok {
		return optional{inner}
	}
	return o.inner
}

// FindDue implements [store.DueFinder].
func (o optional) FindDue(ctx context.Context, groups []store.GroupName) ([]store.GroupName, error) {
	return callForResult(ctx, o.Store, FindDue, func(ctx context.Context) ([]store.GroupName, error) {
		return o.Unwrap().(store.DueFinder).FindDue(ctx, groups)
	})
}

// SaveHeartbeat implements [store.HeartbeatKeeper].
func (o optional) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	return o.callWithFaults(ctx, &Call{Op: SaveHeartbeat}, func(ctx context.Context, _ *Call) error {
		return o.Unwrap().(store.HeartbeatKeeper).SaveHeartbeat(ctx, id, value)
	})
}

// Heartbeats implements [store.HeartbeatKeeper].
func (o optional) Heartbeats(ctx context.Context) ([]store.Heartbeat, time.Time, error) {
	return o.Unwrap().(store.HeartbeatKeeper).Heartbeats(ctx)
}
