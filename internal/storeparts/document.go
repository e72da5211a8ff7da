package storeparts

import (
	"context"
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

// DocumentKeeper combines the optional interfaces that [Documents] implements.
type DocumentKeeper interface {
	rheo.HoldKeeper
	store.HistoryKeeper
}

// DocumentEdit returns the edit to apply to a group's document, given the store's current time. It may be called again
// if another process changes the document first.
type DocumentEdit func(now time.Time) settings.GroupEdit

// Documents implements [DocumentKeeper] on top of a store's function for editing group documents.
type Documents struct {
	// EditDocument applies an edit atomically.
	EditDocument func(ctx context.Context, stream, group string, edit DocumentEdit) error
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
