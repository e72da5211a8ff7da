package delivery

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// This file runs a repair, such as an operator's replay or a consumer's Wake, on a group's ledgers. repair_actions.go
// applies each action to one ledger, and two loops surround it:
//
//	Repair         runs rounds, each of which handles a limited number of events and returns the remaining ranges
//	updateLedgers  retries a round's read-modify-write after a conflict with another process
//
// Since repairLedgers may run twice for a partition, it must overwrite its earlier result instead of adding to it; see
// TestRepairCountsOnceAfterAConflict.

// Repair implements [rheo.Store]. If one partition refuses the repair, that round changes no partition. However, a
// repair that covers many waiting rows (see package waiting) takes several rounds. If a later round fails, the earlier
// rounds stay stored and the error is [rheo.ErrAmbiguous].
func (e *Engine) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	return withGroup(ctx, e, r.Stream, r.Group, func(g *Group) (total int64, err error) {
		q := newRepairQuery(storeparts.RepairPartitions(r, len(g.partitions)))
		q.Dead = selectDeadLetters(r, q.Partitions)
		hasWritten := false
		for len(q.Partitions) > 0 {
			results := make([]storeparts.Repaired, len(g.partitions)) // by partition
			err := g.updateLedgers(ctx, q, func(ctx context.Context, s *step) error { return g.repairLedgers(ctx, s, r, results) })
			if err != nil {
				return 0, markAmbiguous(err, hasWritten)
			}
			hasWritten = true
			for p := range results {
				total += results[p].Count
			}
			q.Partitions, r.Ranges = listRemaining(results)
		}
		return total, nil
	})
}

// selectDeadLetters returns the ranges whose dead letters the store must read for a repair.
func selectDeadLetters(r store.RepairRequest, partitions []int) (ranges []Range) {
	if !storeparts.ConcernsDeadLetters(r.Action) {
		return nil
	}
	for _, p := range partitions {
		for _, selected := range storeparts.RepairRanges(r, p) {
			ranges = append(ranges, Range{p, selected.From, selected.To})
		}
	}
	return ranges
}

func listRemaining(results []storeparts.Repaired) (partitions []int, ranges map[int][]store.Range) {
	ranges = make(map[int][]store.Range)
	for p := range results {
		if len(results[p].Rest) > 0 {
			partitions = append(partitions, p)
			ranges[p] = results[p].Rest
		}
	}
	return partitions, ranges
}

// newRepairQuery returns the query for a repair or a seek. Both can revoke leases and reopen finished events, so the
// storage has to guard against acknowledgements in open transactions and against a concurrent Trim; see [Query].
func newRepairQuery(partitions []int) Query {
	return Query{Partitions: partitions, WithConfig: true, WithBounds: true, TakesLeases: true, Reopens: true}
}

// repairLedgers repairs copies of the step's ledgers, and sets each partition's result.
func (g *Group) repairLedgers(ctx context.Context, s *step, r store.RepairRequest, results []storeparts.Repaired) error {
	if !s.config.lock.AllowsRepair(r.LockToken, s.now) {
		return storeparts.ErrLockLost
	}
	s.write.Wakes = true
	for _, c := range s.ledgers {
		ranges := storeparts.RepairRanges(r, c.Partition)
		if storeparts.ConcernsDeadLetters(r.Action) {
			ranges = c.Dead // the dead letters that the store found in those ranges
		}
		repaired, err := g.repairLedger(ctx, s, c, &r, ranges)
		if err != nil {
			return err
		}
		c.Rejected = repaired.Dead   // the dead letters to add
		c.Revived = repaired.Removed // the dead letters to remove, whether redriven or discarded
		c.Waiting = repaired.Waiting
		results[c.Partition] = repaired
		c.isChanged = c.isChanged || repaired.Count > 0 || repaired.Waiting != nil
	}
	return nil
}
