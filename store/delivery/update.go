package delivery

import (
	"context"
	"errors"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/timing"
)

// This file is the retry loop for calls that must change all of their ledgers, such as settlements and repairs.
//
// On a store without locks, a step can partly succeed. If a step on partitions 0, 1 and 2 loses partition 1 to another
// process, updateLedgers runs another step for partition 1 alone. Once anything has been written, every error must be
// rheo.ErrAmbiguous, because any other error promises the caller that nothing changed.

// updateLedgers runs steps until it has changed every ledger in the query. After a conflict, edit runs again for that
// partition, so it must overwrite its earlier results.
func (g *Group) updateLedgers(ctx context.Context, q Query, edit editFunc) error {
	return g.repeatSteps(ctx, q, edit, timing.Conflicts{})
}

func (g *Group) repeatSteps(ctx context.Context, q Query, edit editFunc, retries timing.Conflicts) error {
	if err := g.checkPartitions(q.Partitions); err != nil {
		return err
	}
	// A handler's transaction acknowledges its event with a note, which reaches the ledger only later (notes.go). A
	// step that may revoke leases must apply all notes first, or an acknowledged event could be redelivered.
	if q.TakesLeases {
		q.Notes = allOf(q.Partitions)
	}
	hasWritten := false
	for len(q.Partitions) > 0 {
		s, err := g.runStep(ctx, &q, edit)
		if err != nil {
			return markAmbiguous(err, hasWritten)
		}
		hasWritten = hasWritten || s.hasWritten()
		q.Partitions = s.conflicts()
		if len(q.Partitions) > 0 {
			if err := retries.Wait(ctx); err != nil {
				return markAmbiguous(err, hasWritten)
			}
		}
	}
	return nil
}

// markAmbiguous wraps err in rheo.ErrAmbiguous if the call wrote something before it failed.
func markAmbiguous(err error, hasWritten bool) error {
	if err == nil || !hasWritten || errors.Is(err, rheo.ErrAmbiguous) {
		return err
	}
	return fmt.Errorf("%w: the change was only partly stored; repeat it: %w", rheo.ErrAmbiguous, err)
}
