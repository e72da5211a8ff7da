package pgstore

import (
	"context"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// The lock of a store.PartitionLocker is part of the group's settings. The server leases nothing for a process whose copy
// of the settings is outdated, so it is enough that the process leaves the locked partition out of its request.

// listUnlocked returns the partitions that a fetch may visit.
func (f *fetchAttempt) listUnlocked(partitions []int) []int {
	isLocked := func(partition int) bool { return f.config.Lock.Blocks(partition, f.now) }
	f.report.IsLocked = slices.ContainsFunc(partitions, isLocked)
	if !f.report.IsLocked {
		return partitions
	}
	return slices.DeleteFunc(slices.Clone(partitions), isLocked)
}

// readLockTime sets the time by which the fetch judges the lock. Unless this process knows of a lock that hasn't been
// released, the time stays as it was, and a lock that arrives in the meantime is obeyed.
func (g *group) readLockTime(ctx context.Context, f *fetchAttempt) (err error) {
	if g.config.Load().Lock.Until > 0 {
		f.now, err = g.databaseTime(ctx)
	}
	return err
}

// syncFetches waits for a fetch that has the partition's cursor. One that gets the cursor later checks the settings before
// it commits.
func (p *pgStore) syncFetches(ctx context.Context, stream, name string, partition int) error {
	return p.withGroup(ctx, stream, name, func(g *group) error {
		return g.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
			batch.Queue(g.sql("rows/lock_cursor"), g.id, partition)
		})
	})
}

// repairWithLock takes one step, because a repair with a lock token covers at most one page of one partition.
func (g *group) repairWithLock(ctx context.Context, r *store.RepairRequest, partition int) (int64, error) {
	var hasLock, isGone bool
	var changed *int64
	err := g.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		g.queueCheck(batch, &isGone)
		batch.Queue(g.sql("rows/lock_cursor"), g.id, partition)
		batch.Queue(g.sql("rows/repair_locked"), g.stream.id, g.id, partition, g.clock.NowParameter(), string(r.Action),
			formatRanges(r.Ranges[partition]), strconv.FormatInt(r.LockToken, 10), store.LockMargin.Microseconds(),
		).QueryRow(scanRow(&hasLock, &changed))
	})
	switch {
	case err != nil:
		return 0, err
	case isGone, hasLock && changed == nil:
		return 0, storeparts.ErrNoGroup
	case !hasLock:
		return 0, storeparts.ErrLockLost
	}
	g.notifyWatchers(g.stream.name)
	return *changed, nil
}
