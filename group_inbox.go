package rheo

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// An inbox skips replayed events, so advice that recommends a replay needs further steps for a group that has one. Only
// its consumers can know that, and they record it in the group's history.

// noteInbox writes the record once per run. Call it after settling events, because during a handler's transaction the store
// might have to wait for that transaction. After an error, the record is left to the next run.
func (g consumedGroup) noteInbox(settled []*lease.Lease) {
	if !slices.ContainsFunc(settled, (*lease.Lease).UsesInbox) {
		return
	}
	g.inboxNote.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second) //nolint:forbidigo // NoteSettled has no context
		defer cancel()
		_ = g.changeHistory(ctx, store.HistoryChange{UsesInbox: true})
	})
}
