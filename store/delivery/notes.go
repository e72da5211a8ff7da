package delivery

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file moves the acknowledgements of users' transactions into ledgers. A transaction that locked a ledger would
// block all other handlers until its commit. So it only inserts a note: a row that says "event 7 is acknowledged, with
// lease 5".
//
// Each step that has asked for notes applies them to its ledgers, and the store deletes them with the write; see
// NewChange. So the calls here only ask for notes, and make no edit of their own.
//
// These calls only tidy up, and may fail or come late. That is safe as long as each step that takes leases away from their consumers,
// as when they expire, reads the notes first (Query.TakesLeases). Otherwise it would deliver an acknowledged event again.

// claimMarker is a [Storage] in which only the leases of some fetches can get notes; see [storehook.ClaimMark].
type claimMarker interface {
	// MarksClaim reports whether a fetch of up to so many events from these ledgers is among them.
	MarksClaim(ledgers []*Change, events int) bool
}

// markClaim lets the storage choose its bit of the claim. Nothing may change the claim afterwards.
func (f *fetch) markClaim(s *step, plan *storekit.Fetch) {
	if marker, ok := f.storage.(claimMarker); ok {
		storehook.MarkClaim(plan, marker.MarksClaim(s.ledgers, f.request.Max))
	}
}

// FinishTx implements [store.TxFinisher], for a store that has notes. It moves the notes of these leases into their ledgers.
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
		if !g.expectsConflicts() { // other calls of this process may swap cached ledgers
			if err := g.lockPartitions(ctx, q.Partitions); err != nil {
				return err
			}
			defer g.unlockPartitions(q.Partitions)
		}
		q.WithConfig = g.writesDependOnConfig() // read the group's configuration, too, if the write depends on its ordering
		return g.updateLedgers(ctx, q, func(_ context.Context, s *step) error {
			s.write.FlushLater = true // after a crash, the notes are there again
			return nil
		})
	})
}
