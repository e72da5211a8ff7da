package delivery

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// This file writes settlements and renewals to ledgers, on behalf of settle.go. Locking a ledger blocks every other
// process for a round trip, so we try to avoid the lock:
//
//  1. swapLeases edits the cached ledgers and writes them with compare-and-swap.
//  2. repeatSteps reads any ledgers that weren't written, under a lock if the store has locks, and edits them again.
//
// The first stage is only an optimization (TestSimulatedFleet/cached_ledgers). Every partition that it didn't write
// must go through the second stage, even if the edit found nothing to change, because a cached ledger that lacks a
// lease may simply be stale. Only the store can prove that a lease is lost.

// A leaseChange is a settlement or a renewal, and affects only leased events.
type leaseChange struct {
	query Query
	edit  editFunc
	// highest is the highest affected sequence in each partition.
	highest map[int]int64
	// isUrgent makes the change wait at most urgentQueueTimeout for this process's other calls, and retry without
	// backoff.
	isUrgent bool
}

// urgentQueueTimeout is how long a renewal waits for a fetch or settlement in the same process. A call that takes
// longer is itself waiting for other processes, so the renewal goes ahead before its leases expire; see
// TestRenewalPassesAStuckCallOfItsProcess.
const urgentQueueTimeout = 250 * time.Millisecond

func (c *leaseChange) addLease(l *store.Lease) {
	if c.highest == nil {
		c.highest = make(map[int]int64)
	}
	c.highest[l.Partition] = max(c.highest[l.Partition], l.Sequence)
}

// mayUse reports whether a cached ledger is recent enough to contain the leases, which requires its cursor to have
// reached them.
func (c *leaseChange) mayUse(cached *cachedRow) bool {
	return cached != nil && cached.Cursor >= c.highest[cached.Partition]
}

func (g *Group) changeLeases(ctx context.Context, c *leaseChange) error {
	q := c.query
	if g.swapper == nil {
		return g.updateLedgers(ctx, q, c.edit)
	}
	if err := g.checkPartitions(q.Partitions); err != nil {
		return err
	}
	defer g.watchLedgers(ctx)()
	q.WithConfig = q.WithConfig || g.writesDependOnConfig()
	retries := timing.Conflicts{IsUrgent: c.isUrgent}
	if g.expectsConflicts() { // with many processes, the cache is probably stale
		return g.repeatSteps(ctx, q, c.edit, retries)
	}
	isLocked, err := g.waitForOwnCalls(ctx, c)
	if err != nil {
		return err
	}
	if isLocked {
		defer g.unlockPartitions(c.query.Partitions)
	}
	if q.TakesLeases { // the cache lacks acknowledgements from handlers' transactions
		return g.repeatSteps(ctx, q, c.edit, retries)
	}
	written, err := g.swapLeases(ctx, c)
	if err != nil {
		return err
	}
	q.Partitions = without(q.Partitions, written)
	return markAmbiguous(g.repeatSteps(ctx, q, c.edit, retries), len(written) > 0)
}

// waitForOwnCalls locks the partitions against this process's other calls. An urgent change may proceed without the
// locks, which is safe because at worst its compare-and-swap fails.
func (g *Group) waitForOwnCalls(ctx context.Context, c *leaseChange) (isLocked bool, err error) {
	wait := ctx
	if c.isUrgent {
		var cancel context.CancelFunc
		wait, cancel = context.WithTimeout(ctx, urgentQueueTimeout)
		defer cancel()
	}
	err = g.lockPartitions(wait, c.query.Partitions)
	if err != nil && ctx.Err() != nil {
		return false, err
	}
	return err == nil, nil
}

// swapLeases edits the cached ledgers, writes them with compare-and-swap, and returns the partitions that were written.
func (g *Group) swapLeases(ctx context.Context, c *leaseChange) (written []int, err error) {
	s := &step{config: g.config.Load(), ledgers: g.takeCachedLedgers(c)}
	if len(s.ledgers) == 0 {
		return nil, nil
	}
	if c.query.WithConfig {
		s.write.Config = s.config.encoded // have the store check that the config is unchanged
	}
	if err := c.edit(ctx, s); err != nil {
		return nil, err
	}
	if err := g.swapLedgers(ctx, s); err != nil {
		return nil, err
	}
	for _, change := range s.write.Changes {
		if change.Written {
			written = append(written, change.Partition)
		}
	}
	return written, nil
}

// takeCachedLedgers takes a change's ledgers out of the cache. If any of them is missing or too old, it takes nothing,
// because we will have to read from the store anyway.
func (g *Group) takeCachedLedgers(c *leaseChange) (ledgers []*Change) {
	for _, partition := range c.query.Partitions {
		if !c.mayUse(g.partitions[partition].cached.Load()) {
			return nil
		}
	}
	for _, partition := range c.query.Partitions {
		cached := g.partitions[partition].takeCached()
		if c.mayUse(cached) { // a fetch may have replaced it since the first loop
			ledgers = append(ledgers, cached.newChange())
		}
	}
	return ledgers
}
