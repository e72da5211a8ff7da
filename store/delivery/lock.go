package delivery

import "context"

// The lock of a store.PartitionLocker is part of the group's configuration. Fetches leave out its partition (claim.go),
// and a repair checks its token (repair.go). A fetch that read the configuration just before the lock was stored may
// still be about to write its leases, which SyncFetches rules out.

// SyncFetches rewrites one ledger without changing its progress, and wakes the group's consumers. Call it after you have
// stored the edit from settings.LockPartition. It waits for a fetch that has locked the ledger, and makes the
// compare-and-swap of any other fail, so that the fetch starts over with the new configuration.
func (e *Engine) SyncFetches(ctx context.Context, stream, group string, partition int) error {
	return e.changeGroup(ctx, stream, group, func(g *Group) error {
		return g.updateLedgers(ctx, Query{Partitions: []int{partition}, WithConfig: true}, func(_ context.Context, s *step) error {
			s.write.Wakes = true
			for _, c := range s.ledgers {
				c.isChanged = true
			}
			return nil
		})
	})
}
