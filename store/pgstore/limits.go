package pgstore

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

// Rate and concurrency limits apply across all processes, so their usage is stored in the database. The records are
// opaque here: this file only reads them and replaces them by compare-and-swap, while the caller does the arithmetic
// (see [store.LimitKeeper]). heartbeats.go uses the same table and statements.

// findLimitGroup returns the group that name refers to, refreshing the cache if the cached group has a different ID.
// The zero name refers to records that belong to no group, and yields a group with only its id set.
func (p *pgStore) findLimitGroup(ctx context.Context, name store.LimitGroup) (*group, error) {
	if name == (store.LimitGroup{}) {
		return &group{id: storeparts.NoGroup}, p.begin(ctx)
	}
	g, err := p.findGroup(ctx, name.Stream, name.Group)
	if err != nil || g.identity == name.GroupID {
		return g, err
	}
	p.streams.Delete(name.Stream)
	g, err = p.findGroup(ctx, name.Stream, name.Group)
	if err != nil {
		return nil, err
	}
	return g, storeparts.CheckGroupID(name.GroupID, g.identity)
}

// ReadLimits implements [store.LimitKeeper].
func (p *pgStore) ReadLimits(ctx context.Context, r store.ReadLimitsRequest) (records []store.LimitRecord, now time.Time, err error) {
	g, err := p.findLimitGroup(ctx, r.LimitGroup)
	if err != nil {
		return nil, now, err
	}
	collect := func(rows pgx.Rows) (err error) {
		records, err = pgx.CollectRows(rows, pgx.RowToStructByPos[store.LimitRecord])
		return err
	}
	err = p.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
		batch.Queue(p.sql("limits_begin"))
		if len(r.IDs) > 0 {
			batch.Queue(p.sql("limits_read"), g.id, r.IDs).Query(collect)
		} else {
			batch.Queue(p.sql("limits_latest"), g.id, r.Latest).Query(collect)
		}
	})
	if err != nil {
		return nil, now, err
	}
	now, err = p.databaseTime(ctx)
	return records, now, err
}

// SwapLimits implements [store.LimitKeeper].
func (p *pgStore) SwapLimits(ctx context.Context, name store.LimitGroup, swaps []store.LimitSwap) ([]bool, error) {
	g, err := p.findLimitGroup(ctx, name)
	if err != nil {
		return nil, err
	}
	var ids, versions, expires, replaced, written []int64
	var values []string
	for _, swap := range swaps {
		ids = append(ids, swap.ID)
		versions = append(versions, swap.Version)
		expires = append(expires, swap.Expires)
		values = append(values, swap.Value)
		replaced = append(replaced, swap.Replaces)
	}
	var exists bool
	err = p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		batch.Queue(p.sql("limits_swap"), g.id, ids, versions, expires, values, replaced).QueryRow(scanRow(&exists, &written))
	})
	if err != nil {
		return nil, err
	}
	if !exists {
		return nil, storeparts.ErrNoGroup
	}
	slices.Sort(written)
	stored := make([]bool, len(swaps))
	for i, id := range ids {
		_, stored[i] = slices.BinarySearch(written, id)
	}
	return stored, nil
}

// RemoveLimits implements [store.LimitKeeper].
func (p *pgStore) RemoveLimits(ctx context.Context, name store.LimitGroup, limit int) (int, error) {
	g, err := p.findLimitGroup(ctx, name)
	if err != nil {
		return 0, err
	}
	now, err := p.databaseTime(ctx)
	if err != nil {
		return 0, err
	}
	return p.removeLimits(ctx, g.id, now.UnixMicro(), limit)
}

func (p *pgStore) removeLimits(ctx context.Context, group, expiredAt int64, limit int) (removed int, err error) {
	err = p.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		batch.Queue(p.sql("limits_begin"))
		batch.Queue(p.sql("limits_remove"), group, expiredAt, limit).QueryRow(func(row pgx.Row) error { return row.Scan(&removed) })
	})
	return removed, err
}

// removeDeletedLimits removes a deleted group's records, and returns the number of steps left.
func (p *pgStore) removeDeletedLimits(ctx context.Context, group int64, steps int) (left int, err error) {
	const limit = 2000
	for ; steps > 0; steps-- {
		removed, err := p.removeLimits(ctx, group, math.MaxInt64, limit)
		if err != nil || removed < limit {
			return steps, err
		}
	}
	return 0, nil
}

// AnnounceLimits implements [store.LimitKeeper].
func (p *pgStore) AnnounceLimits(ctx context.Context, name store.LimitGroup, a store.Announcement) error {
	return p.editGroup(ctx, name.Stream, name.Group, settings.AnnounceLimits(a))
}
