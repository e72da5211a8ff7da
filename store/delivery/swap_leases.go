package delivery

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/store"
)

// This file writes settlements (such as acknowledgements) and renewals of leases into ledgers, for settle.go. A lock on
// a ledger lasts for a round trip, and all other processes wait for it. So these calls take up to two ways in turn:
//
//  1. swapLeases edits the cached ledgers, and writes each if the stored one still has the same version (compare-and-swap).
//  2. repeatSteps reads the ledgers that were not written so, under a lock if the store has one, and edits them again.
//
// The first way only saves time: TestSimulatedFleet/cached_ledgers. Each partition that it has not written must go on to the second, even if
// the edit found nothing to change. A cached ledger that lacks the leases may be stale, and only the store can show that a lease is lost.

// leaseChange is a settlement or a renewal. It changes only events that are leased.
type leaseChange struct {
	query Query
	edit  editFunc
	// highest has the highest sequence that the change concerns, by partition.
	highest map[int]int64
	// isUrgent says that the change waits for other calls of this process only for urgentQueueTimeout, and
	// does not back off after a conflict.
	isUrgent bool
}

// urgentQueueTimeout is how long a renewal waits for a fetch or settlement of its process. If such a call takes longer, it is
// waiting for other processes. The renewal then goes ahead, so that its leases do not expire meanwhile.
// TestRenewalPassesAStuckCallOfItsProcess needs it.
const urgentQueueTimeout = 250 * time.Millisecond

func (c *leaseChange) addLease(l *store.Lease) {
	if c.highest == nil {
		c.highest = make(map[int]int64)
	}
	c.highest[l.Partition] = max(c.highest[l.Partition], l.Sequence)
}

// mayUse reports whether a cached ledger is new enough to have the leases. No leased event lies beyond a ledger's cursor.
func (c *leaseChange) mayUse(cached *cachedRow) bool {
	return cached != nil && cached.Cursor >= c.highest[cached.Partition]
}

// changeLeases edits and writes all ledgers of a change.
func (g *Group) changeLeases(ctx context.Context, c *leaseChange) error {
	q := c.query
	if g.swapper == nil { // the store has no compare-and-swap
		return g.updateLedgers(ctx, q, c.edit)
	}
	if err := g.checkPartitions(q.Partitions); err != nil {
		return err
	}
	defer g.watchLedgers(ctx)()
	q.WithConfig = q.WithConfig || g.writesDependOnConfig() // whether to read the group's configuration, too
	retries := backoff{isUrgent: c.isUrgent}
	if g.expectsConflicts() { // the cache is stale, so the other calls of this process need not wait for it
		return g.repeatSteps(ctx, q, c.edit, retries)
	}
	isLocked, err := g.waitForOwnCalls(ctx, c)
	if err != nil {
		return err
	}
	if isLocked {
		defer g.unlockPartitions(c.query.Partitions)
	}
	if q.TakesLeases { // a handler's own transaction may acknowledge these events, and only a read shows that
		return g.repeatSteps(ctx, q, c.edit, retries)
	}
	written, err := g.swapLeases(ctx, c)
	if err != nil {
		return err
	}
	q.Partitions = without(q.Partitions, written)
	return markAmbiguous(g.repeatSteps(ctx, q, c.edit, retries), len(written) > 0) // an error after a partial write becomes rheo.ErrAmbiguous
}

// waitForOwnCalls locks the partitions against other calls of this process. An urgent change may go on without the locks. That is safe: at worst
// its swap fails, because the other call has changed the version.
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

// swapLeases edits cached ledgers and swaps them. It returns the partitions that were written.
func (g *Group) swapLeases(ctx context.Context, c *leaseChange) (written []int, err error) {
	s := &step{config: g.config.Load(), ledgers: g.takeCachedLedgers(c)}
	if len(s.ledgers) == 0 {
		return nil, nil
	}
	if c.query.WithConfig {
		s.write.Config = s.config.encoded // the store checks that it is still the same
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

// takeCachedLedgers takes the ledgers of a change out of the cache. If one is missing or too old, it takes none, because a read must follow anyway.
func (g *Group) takeCachedLedgers(c *leaseChange) (ledgers []*Change) {
	for _, partition := range c.query.Partitions {
		if !c.mayUse(g.partitions[partition].cached.Load()) {
			return nil
		}
	}
	for _, partition := range c.query.Partitions {
		cached := g.partitions[partition].takeCached()
		if c.mayUse(cached) { // a fetch may have replaced it since
			ledgers = append(ledgers, cached.newChange())
		}
	}
	return ledgers
}
