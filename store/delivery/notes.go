package delivery

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// This file moves acknowledgements from users' transactions into ledgers. A transaction that locked a ledger would
// block every other handler until it committed, so it only inserts a note: a row that says "event 7 was acknowledged
// under lease 5".
//
// Any step that asks for notes applies them to its ledgers (see NewChange), and the store deletes them as part of the
// write. The calls in this file therefore only ask for notes, and make no edit of their own.
//
// These calls are just cleanup, and may fail or run late. That is safe as long as every step that revokes or takes over
// leases reads the notes first (Query.TakesLeases). Otherwise it could redeliver an acknowledged event.

// A claimMarker is a [Storage] that accepts notes only for some leases, which it recognizes by a bit in their fencing
// token; see [storehook.ClaimMark].
type claimMarker interface {
	// MarksClaim reports whether to set that bit for a fetch of up to the given number of events.
	MarksClaim(events int) bool
}

// markClaim lets the storage set its bit in the fencing token, which must not change afterwards.
func (f *fetch) markClaim(plan *storeparts.Fetch) {
	if marker, ok := f.storage.(claimMarker); ok {
		storehook.MarkClaim(plan, marker.MarksClaim(f.request.Max))
	}
}

// FinishTx implements [store.TxFinisher] for a store that has notes, by applying these leases' notes to their ledgers.
func (e *Engine) FinishTx(ctx context.Context, stream, group string, leases []store.Lease) error {
	ranges := make([]Range, len(leases))
	for i, lease := range leases {
		ranges[i] = Range{lease.Partition, lease.Sequence, lease.Sequence}
	}
	sortRanges(ranges)
	var joined []Range
	for _, r := range slices.Compact(ranges) {
		joined = extendRanges(joined, r)
	}
	return e.finishNotes(ctx, stream, group, Query{Notes: joined})
}

// FinishNotes applies all notes in the given partitions, which must be ascending, to their ledgers. If you only
// want to describe a group, use [NewChange], which writes nothing.
//
// FinishNotes sets [Query].TakesLeases because a handler may still be running when its note is removed. The note
// keeps that handler from acknowledging the event in a second transaction; once it is gone, the flag forces a fresh
// lease check that serves the same purpose.
func (e *Engine) FinishNotes(ctx context.Context, stream, group string, partitions []int) error {
	return e.finishNotes(ctx, stream, group, Query{Notes: allOf(partitions), TakesLeases: true})
}

func (e *Engine) finishNotes(ctx context.Context, stream, group string, q Query) error {
	q.Partitions = partitionsOfRanges(q.Notes)
	return e.changeGroup(ctx, stream, group, func(g *Group) error {
		if err := g.checkPartitions(q.Partitions); err != nil {
			return err
		}
		defer g.watchLedgers(ctx)()
		if !g.expectsConflicts() { // avoid conflicts with this process's own swaps
			if err := g.lockPartitions(ctx, q.Partitions); err != nil {
				return err
			}
			defer g.unlockPartitions(q.Partitions)
		}
		q.WithConfig = g.writesDependOnConfig()
		return g.updateLedgers(ctx, q, func(_ context.Context, s *step) error {
			s.write.FlushLater = true // a crash that undoes this write also restores the notes
			return nil
		})
	})
}
