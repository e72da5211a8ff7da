package mysqlstore

import (
	"context"
	"errors"
	"time"

	"github.com/rheo-go/rheo/store/storekit"
)

// leaseCached leases events without asking what is due, if an earlier fetch has left enough of them in the next partition. It leases nothing
// if another process has changed the ledger, or if the group was paused or changed.
func (f *fetchCall) leaseCached(ctx context.Context) error {
	g := f.group
	row := g.row.Load()
	now, ok := f.store.clock.CachedTime()
	if !ok || f.request.Alone || row.config.Pause.IsActive(now) || !g.lastLook.MaySkip(now) {
		return nil
	}
	partition := storekit.NewFetch(f.request, g.currentPlan(), now).Order(f.turn)[0]
	c := &g.ledgers[partition]
	if !c.mutex.TryLock() {
		return nil
	}
	defer c.mutex.Unlock()
	if !c.hasBacklog(f.request.Max, now) {
		return nil
	}
	due := []*dueRow{{ledgerRow: ledgerRow{partition: partition}, log: storekit.PartitionLog{Last: c.last}}}
	updates, err := f.store.changeCached(ctx, g, []int{partition}, func(q *session, updates []*ledgerUpdate) error {
		updates[0].assumedConfig = row.encoded
		return f.claimEvents(ctx, q, due, updates)
	})
	if errors.Is(err, errOutdated) {
		f.claims = nil
		return nil
	}
	if err == nil {
		g.cacheUpdates(updates)
		f.reportClaims()
	}
	return err
}

// hasBacklog reports whether the partition has so many new events. If a lease seems to have expired, only the clock of the database can decide.
func (c *cachedLedger) hasBacklog(events int, now time.Time) bool {
	return c.ledger != nil && c.last-c.ledger.Cursor() >= int64(events) && !c.ledger.HasExpired(now.UnixMicro())
}
