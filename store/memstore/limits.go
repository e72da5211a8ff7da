package memstore

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

// A group's rate limit and throttle records are kept in a map, guarded by the group's lock. The caller does the
// arithmetic; see [store.LimitKeeper].

func (m *memStore) findLimitGroup(ctx context.Context, name store.LimitGroup) (*group, error) {
	if name == (store.LimitGroup{}) {
		return &m.heartbeats.noGroup, ctx.Err()
	}
	_, g, err := m.findGroup(ctx, name.Stream, name.Group)
	if err != nil {
		return nil, err
	}
	return g, storeparts.CheckGroupID(name.GroupID, g.identity)
}

func (m *memStore) withLimits(ctx context.Context, name store.LimitGroup, use func(map[int64]store.LimitRecord)) error {
	g, err := m.findLimitGroup(ctx, name)
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.limits) == 0 { // replace an emptied map too, since Go maps never shrink
		g.limits = make(map[int64]store.LimitRecord)
	}
	use(g.limits)
	return nil
}

// ReadLimits implements [store.LimitKeeper].
func (m *memStore) ReadLimits(ctx context.Context, r store.ReadLimitsRequest) (records []store.LimitRecord, now time.Time, err error) {
	err = m.withLimits(ctx, r.LimitGroup, func(all map[int64]store.LimitRecord) {
		for _, id := range r.IDs {
			if record, found := all[id]; found {
				records = append(records, record)
			}
		}
		if len(r.IDs) == 0 {
			records = slices.SortedFunc(maps.Values(all), func(a, b store.LimitRecord) int { return cmp.Compare(b.Expires, a.Expires) })
			records = records[:min(len(records), r.Latest)]
		}
	})
	return records, m.now(), err
}

// SwapLimits implements [store.LimitKeeper].
func (m *memStore) SwapLimits(ctx context.Context, g store.LimitGroup, swaps []store.LimitSwap) ([]bool, error) {
	stored := make([]bool, len(swaps))
	err := m.withLimits(ctx, g, func(all map[int64]store.LimitRecord) {
		for i, swap := range swaps {
			old, found := all[swap.ID]
			stored[i] = !found || old.Version == swap.Replaces
			if stored[i] {
				all[swap.ID] = swap.LimitRecord
			}
		}
	})
	return stored, err
}

// RemoveLimits implements [store.LimitKeeper].
func (m *memStore) RemoveLimits(ctx context.Context, g store.LimitGroup, limit int) (removed int, err error) {
	now := m.now().UnixMicro()
	err = m.withLimits(ctx, g, func(all map[int64]store.LimitRecord) {
		for id, record := range all {
			if removed == limit {
				return
			}
			if record.Expires <= now {
				delete(all, id)
				removed++
			}
		}
	})
	return removed, err
}

// AnnounceLimits implements [store.LimitKeeper].
func (m *memStore) AnnounceLimits(ctx context.Context, name store.LimitGroup, a store.Announcement) error {
	_, g, err := m.findGroup(ctx, name.Stream, name.Group)
	if err != nil {
		return err
	}
	return g.editConfig(settings.AnnounceLimits(a))
}
