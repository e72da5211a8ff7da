package faultstore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Limits covers all methods of [store.LimitKeeper] when they are called for a group.
const Limits Op = "limits"

// Timelines covers the same methods when they are called with the zero LimitGroup.
const Timelines Op = "timelines"

func (s *Store) callLimitKeeper(ctx context.Context, g store.LimitGroup, call func(context.Context, store.LimitKeeper) error) error {
	keeper, ok := s.inner.(store.LimitKeeper)
	if !ok {
		return rheo.ErrUnsupported
	}
	op := Limits
	if g == (store.LimitGroup{}) {
		op = Timelines
	}
	return s.callWithFaults(ctx, &Call{Op: op}, func(ctx context.Context, _ *Call) error { return call(ctx, keeper) })
}

// ReadLimits implements [store.LimitKeeper].
func (s *Store) ReadLimits(ctx context.Context, r store.ReadLimitsRequest) (records []store.LimitRecord, now time.Time, err error) {
	err = s.callLimitKeeper(ctx, r.LimitGroup, func(ctx context.Context, keeper store.LimitKeeper) (err error) {
		records, now, err = keeper.ReadLimits(ctx, r)
		return err
	})
	return records, now, err
}

// SwapLimits implements [store.LimitKeeper].
func (s *Store) SwapLimits(ctx context.Context, g store.LimitGroup, swaps []store.LimitSwap) (stored []bool, err error) {
	err = s.callLimitKeeper(ctx, g, func(ctx context.Context, keeper store.LimitKeeper) (err error) {
		stored, err = keeper.SwapLimits(ctx, g, swaps)
		return err
	})
	return stored, err
}

// RemoveLimits implements [store.LimitKeeper].
func (s *Store) RemoveLimits(ctx context.Context, g store.LimitGroup, limit int) (removed int, err error) {
	err = s.callLimitKeeper(ctx, g, func(ctx context.Context, keeper store.LimitKeeper) (err error) {
		removed, err = keeper.RemoveLimits(ctx, g, limit)
		return err
	})
	return removed, err
}

// AnnounceLimits implements [store.LimitKeeper].
func (s *Store) AnnounceLimits(ctx context.Context, g store.LimitGroup, a store.Announcement) error {
	return s.callLimitKeeper(ctx, g, func(ctx context.Context, keeper store.LimitKeeper) error { return keeper.AnnounceLimits(ctx, g, a) })
}
