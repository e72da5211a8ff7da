package storeparts

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
)

// Several features keep their state in the document of a group, and no fetch needs it. Each store has one function that
// edits the document, and gets all these features by embedding [Documents]. A further one needs a method there, its
// interface in [DocumentKeeper], and a message on the socket of package filestore.
//
// Pauses, limits and the ordering are not among them, because Redis and MongoDB also write those to each partition.

// DocumentKeeper has the optional interfaces that [Documents] implements.
type DocumentKeeper interface {
	rheo.HoldKeeper
	store.HistoryKeeper
}

// DocumentEdit returns the next document of a group. Now is the time of the store's clock. It may be called again if
// another process was faster.
type DocumentEdit func(now time.Time) settings.GroupEdit

// Documents edits the documents of a store's groups.
type Documents struct {
	// EditDocument applies an edit in one atomic step.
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
