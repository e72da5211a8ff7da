package kvstore

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

// Each rate limit or throttle record has two keys: one by ID, for reading and replacing the record, and one by expiry
// time, for finding the records that can be removed. The caller does the arithmetic; see [store.LimitKeeper].

func (g *group) limitKey(id int64) string { return fmt.Sprintf("%slimits/%019d", g.Prefix, id) }
func (g *group) expiriesPrefix() string   { return g.Prefix + "expiries/" }

// expiryKey returns a record's key in the expiry index, whose values are record IDs. The time is inverted so that the
// latest expiry sorts first.
func (g *group) expiryKey(expires, id int64) string {
	return fmt.Sprintf("%s%019d/%019d", g.expiriesPrefix(), math.MaxInt64-expires, id)
}

// listLimits returns the IDs of up to limit records that expire at or before expiredAt, latest first.
func (g *group) listLimits(expiredAt int64, limit int) (ids []int64) {
	for entry := range g.tx.scanRange(g.expiryKey(expiredAt, 0), prefixEnd(g.expiriesPrefix())) {
		var id int64
		if len(ids) == limit || !g.tx.decodeJSON(entry, &id) {
			break
		}
		ids = append(ids, id)
	}
	return ids
}

func (g *group) findLimits(ids []int64) (records []store.LimitRecord) {
	for _, id := range ids {
		var record store.LimitRecord
		if g.tx.getJSON(g.limitKey(id), &record) {
			records = append(records, record)
		}
	}
	return records
}

func withLimits[T any](ctx context.Context, begin beginFunc, name store.LimitGroup, run func(*group) T) (T, error) {
	if name == (store.LimitGroup{}) {
		return runTx(ctx, begin, func(t *transaction) (T, error) { return run(&group{tx: t, Prefix: "records/"}), nil })
	}
	return withGroup(ctx, begin, name.Stream, name.Group, func(g *group) (none T, _ error) {
		if err := storeparts.CheckGroupID(name.GroupID, g.identity()); err != nil {
			return none, err
		}
		return run(g), nil
	})
}

// ReadLimits implements [store.LimitKeeper].
func (k *kvStore) ReadLimits(ctx context.Context, r store.ReadLimitsRequest) (records []store.LimitRecord, now time.Time, err error) {
	records, err = withLimits(ctx, k.db.View, r.LimitGroup, func(g *group) []store.LimitRecord {
		now = g.tx.now
		if len(r.IDs) > 0 {
			return g.findLimits(r.IDs)
		}
		return g.findLimits(g.listLimits(math.MaxInt64, r.Latest))
	})
	return records, now, err
}

// SwapLimits implements [store.LimitKeeper].
func (k *kvStore) SwapLimits(ctx context.Context, name store.LimitGroup, swaps []store.LimitSwap) ([]bool, error) {
	return withLimits(ctx, k.db.Update, name, func(g *group) []bool {
		stored := make([]bool, len(swaps))
		for i, swap := range swaps {
			var old store.LimitRecord
			if g.tx.getJSON(g.limitKey(swap.ID), &old) {
				if old.Version != swap.Replaces {
					continue
				}
				g.tx.deleteKey(g.expiryKey(old.Expires, old.ID))
			}
			g.tx.putJSON(g.limitKey(swap.ID), swap.LimitRecord)
			g.tx.putJSON(g.expiryKey(swap.Expires, swap.ID), swap.ID)
			stored[i] = true
		}
		return stored
	})
}

// RemoveLimits implements [store.LimitKeeper].
func (k *kvStore) RemoveLimits(ctx context.Context, name store.LimitGroup, limit int) (int, error) {
	return withLimits(ctx, k.db.Update, name, func(g *group) int {
		expired := g.findLimits(g.listLimits(g.tx.now.UnixMicro(), limit))
		for _, record := range expired {
			g.tx.deleteKey(g.limitKey(record.ID))
			g.tx.deleteKey(g.expiryKey(record.Expires, record.ID))
		}
		return len(expired)
	})
}

// AnnounceLimits implements [store.LimitKeeper].
func (k *kvStore) AnnounceLimits(ctx context.Context, name store.LimitGroup, a store.Announcement) error {
	return k.changeGroup(ctx, name.Stream, name.Group, func(g *group) {
		g.tx.noteError(g.editConfig(settings.AnnounceLimits(a)))
	})
}
