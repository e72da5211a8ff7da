package sqlitestore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

// Rate limits and throttles apply across processes, so their state lives in the database. This file reads those records
// and replaces them by compare-and-swap, while the caller does the arithmetic; see [store.LimitKeeper].

// findLimitGroup returns the named group, and bypasses the cache if the cached group's ID isn't the one in name.
func (s *sqliteStore) findLimitGroup(ctx context.Context, name store.LimitGroup) (*group, error) {
	if name == (store.LimitGroup{}) {
		_, err := s.loadCatalog(ctx)
		return &group{id: storeparts.NoGroup}, err
	}
	g, err := s.group(ctx, name.Stream, name.Group)
	if err != nil || g.identity == name.GroupID {
		return g, err
	}
	g, err = s.readGroup(ctx, name.Stream, name.Group)
	if err != nil {
		return nil, err
	}
	return g, storeparts.CheckGroupID(name.GroupID, g.identity)
}

// ReadLimits implements [store.LimitKeeper].
func (s *sqliteStore) ReadLimits(ctx context.Context, r store.ReadLimitsRequest) (records []store.LimitRecord, now time.Time, err error) {
	g, err := s.findLimitGroup(ctx, r.LimitGroup)
	if err != nil {
		return nil, now, err
	}
	var record store.LimitRecord
	columns := []any{&record.ID, &record.Version, &record.Expires, &record.Value}
	add := func() error {
		records = append(records, record)
		return nil
	}
	if len(r.IDs) > 0 {
		err = s.session.queryRows(ctx, "read-limits", columns, add, string(rheo.JSON(r.IDs)), g.id)
	} else {
		err = s.session.queryRows(ctx, "latest-limits", columns, add, g.id, r.Latest)
	}
	return records, s.now(), err
}

// SwapLimits implements [store.LimitKeeper].
func (s *sqliteStore) SwapLimits(ctx context.Context, name store.LimitGroup, swaps []store.LimitSwap) ([]bool, error) {
	g, err := s.findLimitGroup(ctx, name)
	if err != nil {
		return nil, err
	}
	stored := make([]bool, len(swaps))
	err = s.write(ctx, func(ctx context.Context, tx *transaction) error {
		if err := checkLimitGroup(ctx, tx, g); err != nil {
			return err
		}
		for i, swap := range swaps {
			changed, err := tx.write(ctx, "swap-limit", g.id, swap.ID, swap.Version, swap.Expires, swap.Value, swap.Replaces)
			if err != nil {
				return err
			}
			stored[i] = changed > 0
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return stored, nil
}

func checkLimitGroup(ctx context.Context, tx *transaction, g *group) error {
	if g.id == storeparts.NoGroup {
		return nil
	}
	existing, err := findGroup(ctx, tx.session, g.stream, g.name)
	if err == nil && (existing == nil || existing.id != g.id) {
		return storeparts.ErrNoGroup
	}
	return err
}

// RemoveLimits implements [store.LimitKeeper].
func (s *sqliteStore) RemoveLimits(ctx context.Context, name store.LimitGroup, limit int) (int, error) {
	g, err := s.findLimitGroup(ctx, name)
	if err != nil {
		return 0, err
	}
	now := s.now().UnixMicro()
	var hasExpired bool // check with a read first, because the write lock is expensive
	if _, err := s.session.queryRow(ctx, "has-expired-limits", []any{&hasExpired}, g.id, now); err != nil || !hasExpired {
		return 0, err
	}
	var removed int64
	err = s.write(ctx, func(ctx context.Context, tx *transaction) (err error) {
		removed, err = tx.write(ctx, "remove-limits", g.id, now, limit)
		return err
	})
	if err != nil {
		return 0, err
	}
	return int(removed), nil
}

// AnnounceLimits implements [store.LimitKeeper].
func (s *sqliteStore) AnnounceLimits(ctx context.Context, name store.LimitGroup, a store.Announcement) error {
	return s.editGroup(ctx, name.Stream, name.Group, settings.AnnounceLimits(a))
}
