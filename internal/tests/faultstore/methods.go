package faultstore

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// callForResult makes a call that returns a value. Like a real store, it returns the zero value along with any error.
func callForResult[R any](ctx context.Context, s *Store, op Op, call func(context.Context) (R, error)) (R, error) {
	var result R
	err := s.callWithFaults(ctx, &Call{Op: op}, func(ctx context.Context, _ *Call) (err error) {
		result, err = call(ctx)
		return err
	})
	if err != nil {
		var none R
		return none, err
	}
	return result, nil
}

// EnsureStream implements [rheo.Store].
func (s *Store) EnsureStream(ctx context.Context, name string, config rheo.StreamConfig) error {
	return s.callWithFaults(ctx, &Call{Op: EnsureStream}, func(ctx context.Context, _ *Call) error {
		return s.inner.EnsureStream(ctx, name, config)
	})
}

// Streams implements [rheo.Store].
func (s *Store) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	return callForResult(ctx, s, Streams, func(ctx context.Context) ([]rheo.StreamInfo, error) {
		return s.inner.Streams(ctx, names...)
	})
}

// Append implements [rheo.Store].
func (s *Store) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	stored, err = callForResult(ctx, s, Append, func(ctx context.Context) ([]rheo.Event, error) {
		stored, duplicates, err = s.inner.Append(ctx, r, events)
		return stored, err
	})
	return stored, duplicates, err
}

// Read implements [rheo.Store].
func (s *Store) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	return callForResult(ctx, s, Read, func(ctx context.Context) ([]rheo.Event, error) {
		return s.inner.Read(ctx, r)
	})
}

// Query implements [rheo.Store].
func (s *Store) Query(ctx context.Context, r store.QueryRequest) (events []rheo.Event, more bool, err error) {
	events, err = callForResult(ctx, s, Query, func(ctx context.Context) ([]rheo.Event, error) {
		events, more, err = s.inner.Query(ctx, r)
		return events, err
	})
	return events, more, err
}

// EnsureGroup implements [rheo.Store].
func (s *Store) EnsureGroup(ctx context.Context, stream, name string, config rheo.GroupConfig, after []int64) error {
	return s.callWithFaults(ctx, &Call{Op: EnsureGroup}, func(ctx context.Context, _ *Call) error {
		return s.inner.EnsureGroup(ctx, stream, name, config, after)
	})
}

// Groups implements [rheo.Store].
func (s *Store) Groups(ctx context.Context, stream string, names ...string) ([]rheo.GroupInfo, error) {
	return callForResult(ctx, s, Groups, func(ctx context.Context) ([]rheo.GroupInfo, error) {
		return s.inner.Groups(ctx, stream, names...)
	})
}

// Fetch implements [rheo.Store].
func (s *Store) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	c := &Call{Op: Fetch, Max: r.Max, Alone: r.Alone}
	var report store.FetchReport
	err := s.callWithFaults(ctx, c, func(ctx context.Context, c *Call) (err error) {
		c.Deliveries, report, err = s.inner.Fetch(ctx, r)
		return err
	})
	if err != nil {
		return nil, store.FetchReport{}, err
	}
	return c.Deliveries, report, nil
}

// Renew implements [rheo.Store].
func (s *Store) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	c := &Call{Op: Renew, Leases: slices.Clone(r.Leases)}
	err := s.callWithFaults(ctx, c, func(ctx context.Context, c *Call) (err error) {
		left := r
		left.Leases = c.Leases
		if len(left.Leases) > 0 {
			c.Results, err = s.inner.Renew(ctx, left)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return c.Results, nil
}

// Settle implements [rheo.Store].
func (s *Store) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	c := &Call{Op: Settle, Settlements: slices.Clone(r.Settlements)}
	err := s.callWithFaults(ctx, c, func(ctx context.Context, c *Call) (err error) {
		left := r
		left.Settlements = c.Settlements
		if len(left.Settlements) > 0 {
			c.Results, err = s.inner.Settle(ctx, left)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return c.Results, nil
}

// Pending implements [rheo.Store].
func (s *Store) Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error) {
	return callForResult(ctx, s, Pending, func(ctx context.Context) ([]store.PendingEvent, error) {
		return s.inner.Pending(ctx, r)
	})
}

// Repair implements [rheo.Store].
func (s *Store) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	return callForResult(ctx, s, Repair, func(ctx context.Context) (int64, error) {
		return s.inner.Repair(ctx, r)
	})
}

// Seek implements [rheo.Store].
func (s *Store) Seek(ctx context.Context, stream, group string, after []int64) error {
	return s.callWithFaults(ctx, &Call{Op: Seek}, func(ctx context.Context, _ *Call) error {
		return s.inner.Seek(ctx, stream, group, after)
	})
}

// DeadLetters implements [rheo.Store].
func (s *Store) DeadLetters(ctx context.Context, stream, group string, after *rheo.DeadLetter, limit int) ([]rheo.DeadLetter, error) {
	return callForResult(ctx, s, DeadLetters, func(ctx context.Context) ([]rheo.DeadLetter, error) {
		return s.inner.DeadLetters(ctx, stream, group, after, limit)
	})
}

// DeleteStream implements [rheo.Store].
func (s *Store) DeleteStream(ctx context.Context, name string) error {
	return s.callWithFaults(ctx, &Call{Op: DeleteStream}, func(ctx context.Context, _ *Call) error { return s.inner.DeleteStream(ctx, name) })
}

// Trim implements [rheo.Store].
func (s *Store) Trim(ctx context.Context, r store.TrimRequest) (int64, error) {
	return callForResult(ctx, s, Trim, func(ctx context.Context) (int64, error) { return s.inner.Trim(ctx, r) })
}

// Erase implements [rheo.Store].
func (s *Store) Erase(ctx context.Context, r store.EraseRequest) (int64, error) {
	return callForResult(ctx, s, Erase, func(ctx context.Context) (int64, error) { return s.inner.Erase(ctx, r) })
}

// DeleteGroup implements [rheo.Store].
func (s *Store) DeleteGroup(ctx context.Context, stream, name string) error {
	return s.callWithFaults(ctx, &Call{Op: DeleteGroup}, func(ctx context.Context, _ *Call) error { return s.inner.DeleteGroup(ctx, stream, name) })
}

// KeepAlive implements [rheo.Store].
func (s *Store) KeepAlive(ctx context.Context, groups []store.GroupName) error {
	return s.callWithFaults(ctx, &Call{Op: KeepAlive}, func(ctx context.Context, _ *Call) error { return s.inner.KeepAlive(ctx, groups) })
}

// PauseGroup implements [rheo.Store].
func (s *Store) PauseGroup(ctx context.Context, stream, name, reason string, until time.Time) error {
	return s.callWithFaults(ctx, &Call{Op: PauseGroup}, func(ctx context.Context, _ *Call) error {
		return s.inner.PauseGroup(ctx, stream, name, reason, until)
	})
}

// SetOrdering implements [rheo.Reorderer], without faults.
func (s *Store) SetOrdering(ctx context.Context, stream, group string, ordering rheo.Ordering) error {
	if inner, ok := s.inner.(rheo.Reorderer); ok {
		return inner.SetOrdering(ctx, stream, group, ordering)
	}
	return rheo.ErrUnsupported
}

// SaveHolds implements [rheo.HoldKeeper], without faults.
func (s *Store) SaveHolds(ctx context.Context, stream, group, consumer string, holds []rheo.Hold, keepFor time.Duration) error {
	if inner, ok := s.inner.(rheo.HoldKeeper); ok {
		return inner.SaveHolds(ctx, stream, group, consumer, holds, keepFor)
	}
	return rheo.ErrUnsupported
}
