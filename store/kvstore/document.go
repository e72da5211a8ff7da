package kvstore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// editDocument atomically edits a group's JSON settings, passing the store's current time to edit.
// [storeparts.Documents] uses it for SaveHolds and ChangeHistory, whose changes don't affect fetches.
func (k *kvStore) editDocument(ctx context.Context, stream, name string, edit storeparts.DocumentEdit) error {
	return k.changeGroup(ctx, stream, name, func(g *group) {
		g.tx.noteError(g.editConfig(edit(g.tx.now)))
	})
}
