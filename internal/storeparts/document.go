package storeparts

import (
	"context"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

// Several features keep state in a group's document that no fetch needs. A store gets all of these features by
// embedding [Documents] and providing one function that edits the document. To add such a feature, add a method to
// Documents, its interface to [DocumentKeeper], and a message to filestore's socket protocol.
//
// Pauses, limits and the ordering work differently, because Redis and MongoDB also write them to each partition.
// Fetches do need the partition lock, but that concerns only one partition, which Sync takes care of.

// DocumentKeeper combines the optional interfaces that [Documents] implements.
type DocumentKeeper interface {
	rheo.HoldKeeper
	store.HistoryKeeper
	store.PartitionLocker
}

// DocumentEdit returns the edit to apply to a group's document, given the store's current time. It may be called again
// if another process changes the document first.
type DocumentEdit func(now time.Time) settings.GroupEdit

// Documents implements [DocumentKeeper] on top of a store's function for editing group documents.
type Documents struct {
	// EditDocument applies an edit atomically.
	EditDocument func(ctx context.Context, stream, group string, edit DocumentEdit) error
	// Sync returns once every fetch in the partition has either stored its leases or is bound to see the edits so
	// far. Unless EditDocument has done so, it also wakes the group's consumers.
	Sync func(ctx context.Context, stream, group string, partition int) error
}

// SaveHolds implements [rheo.HoldKeeper].
func (d Documents) SaveHolds(ctx context.Context, stream, group, consumer string, holds []rheo.Hold, keepFor time.Duration) error {
	return d.EditDocument(ctx, stream, group, func(now time.Time) settings.GroupEdit {
		return settings.SaveHolds(consumer, holds, now, keepFor)
	})
}

// ChangeHistory implements [store.HistoryKeeper].
func (d Documents) ChangeHistory(ctx context.Context, stream, group string, change store.HistoryChange) error {
	return d.EditDocument(ctx, stream, group, func(time.Time) settings.GroupEdit { return settings.ChangeHistory(change) })
}

// LockPartition implements [store.PartitionLocker].
func (d Documents) LockPartition(ctx context.Context, r store.LockRequest) (store.LockResult, error) {
	result := new(store.LockResult) // don't read it after an error, because the store may still be running the edit
	err := d.EditDocument(ctx, r.Stream, r.Group, func(now time.Time) settings.GroupEdit {
		return settings.LockPartition(r, now, result)
	})
	if err != nil || r.Duration > 0 && !result.IsTaken {
		return store.LockResult{}, err
	}
	if err := d.Sync(ctx, r.Stream, r.Group, r.Partition); err != nil {
		return store.LockResult{}, fmt.Errorf("%w: the partition's lock has changed, but fetches may not know yet: %w", rheo.ErrAmbiguous, err)
	}
	return *result, nil
}

// ErrLockLost is the error for a repair whose [store.RepairRequest].LockToken no longer has the lock.
var ErrLockLost = fmt.Errorf("%w: %w before the repair reached the store; try again", rheo.ErrUnavailable, store.ErrLockLost)
