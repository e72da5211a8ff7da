package delivery

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/rheo-go/rheo"
)

// This file is the retry loop for calls that must change each of their ledgers: settlements, renewals and repairs.
//
// On a store without locks, a step can succeed in part. If a step on the partitions 0, 1 and 2 loses partition 1 to another process,
// updateLedgers runs another step for partition 1 alone.
//
// A change must keep this: after a part was written, each error is rheo.ErrAmbiguous. Each other kind of error promises the caller that nothing
// has changed.

// updateLedgers runs steps until it has changed all ledgers of the query. After a conflict, edit runs again for that partition, so it must
// overwrite the results of its earlier call.
func (g *Group) updateLedgers(ctx context.Context, q Query, edit editFunc) error {
	if err := g.checkPartitions(q.Partitions); err != nil {
		return err
	}
	// A handler's transaction acknowledges its event with a note: a row that reaches the ledger only later (notes.go). A step that may take
	// leases from their handlers must apply all notes first, or an acknowledged event would be delivered again.
	if q.TakesLeases {
		q.Notes = allOf(q.Partitions)
	}
	hasWritten := false
	var retries backoff
	for len(q.Partitions) > 0 {
		s, err := g.runStep(ctx, &q, edit)
		if err != nil {
			return markAmbiguous(err, hasWritten)
		}
		hasWritten = hasWritten || s.hasWritten()
		q.Partitions = s.conflicts()
		if len(q.Partitions) > 0 {
			if err := retries.waitAfterConflict(ctx); err != nil {
				return markAmbiguous(err, hasWritten)
			}
		}
	}
	return nil
}

// updateEach is updateLedgers for partitions that need not be written together. Under contention, it locks one partition at a time. If it kept
// partition 0 while it waits for 1, the queues of all partitions would become one. The order is random, because a renewal that runs out of time
// must not miss the same partitions each time. TestProcessInQueueLocksOnePartitionAtATime checks both.
func (g *Group) updateEach(ctx context.Context, q Query, edit editFunc) error {
	hasWritten := false
	for remaining := q.Partitions; len(remaining) > 0; {
		part := q
		part.Partitions = remaining
		if g.isContended() {
			part.Partitions = []int{remaining[rand.N(len(remaining))]}
		}
		part.Notes = slices.DeleteFunc(slices.Clone(q.Notes), func(r Range) bool { return !slices.Contains(part.Partitions, r.Partition) })
		if err := g.updateLedgers(ctx, part, edit); err != nil {
			return markAmbiguous(err, hasWritten)
		}
		hasWritten = true
		remaining = without(remaining, part.Partitions)
	}
	return nil
}

// markAmbiguous wraps err in rheo.ErrAmbiguous if the call has written something before it failed.
func markAmbiguous(err error, hasWritten bool) error {
	if err == nil || !hasWritten || errors.Is(err, rheo.ErrAmbiguous) {
		return err
	}
	return fmt.Errorf("%w: only a part of the call was stored; repeat it: %w", rheo.ErrAmbiguous, err)
}
