package pgstore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// fetchCached fetches in one round trip, if this process has the ledgers in its cache and knows of enough events. It returns
// nothing if it knows of too few, or if other processes were faster.
func (f *fetchCall) fetchCached(ctx context.Context) ([]*rheo.Delivery, error) {
	g := f.group
	if g.plan.Ordered || f.request.Alone {
		return nil, nil // the partitions may deliver less than they have, so the estimate below would be wrong
	}
	if len(f.request.Where) > 0 {
		return nil, nil // the cache does not know which events the filter selects
	}
	now, ok := f.clock.CachedTime()
	if !ok || !g.lastLook.MaySkip(time.Now()) {
		return nil, nil
	}
	const enough = 64 // to find more would cost more than it brings
	fetch := storekit.NewFetch(f.request, g.plan, now)
	ledgers := g.lockCached(fetch.Order(f.turn), min(f.request.Max, enough), now)
	defer unlockAll(ledgers)
	updates := make([]*ledgerUpdate, len(ledgers))
	for i, c := range ledgers {
		updates[i] = c.newUpdate(0, g.stream.last[c.partition].Load())
	}
	if err := f.readKeys(ctx, fetch, updates); err != nil {
		return nil, err
	}
	var all []claimed
	for _, u := range updates {
		all = f.claimEvents(all, fetch, u)
	}
	if len(all) == 0 {
		return nil, nil
	}
	return f.writeClaims(ctx, fetch, all)
}

// lockCached locks ledgers in the given order until they have the wanted number of deliveries. If the cache does not have that
// many, or lacks a ledger that would be next, it locks none.
func (g *group) lockCached(order []int, wanted int, now time.Time) (locked []*cachedLedger) {
	for _, partition := range order {
		c := g.ledgers[partition]
		if !c.mutex.TryLock() {
			continue // another call uses the partition, so it is not left out
		}
		locked = append(locked, c)
		if c.ledger == nil || c.ledger.HasExpired(now.UnixMicro()) {
			break
		}
		if wanted -= g.countCached(c, now); wanted <= 0 {
			return locked
		}
	}
	unlockAll(locked)
	return nil
}

// countCached returns how many deliveries the ledger has at least.
func (g *group) countCached(c *cachedLedger, now time.Time) int {
	n := max(0, int(g.stream.last[c.partition].Load()-c.ledger.Cursor()))
	if n == 0 && c.ledger.Due() <= now.UnixMicro() {
		return 1
	}
	return n
}

func unlockAll(ledgers []*cachedLedger) {
	for _, c := range ledgers {
		c.mutex.Unlock()
	}
}
