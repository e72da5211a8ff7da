package memstore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// editDocument atomically edits a group's JSON settings, passing the store's current time to edit.
// [storeparts.Documents] uses it for SaveHolds and ChangeHistory, whose changes don't affect fetches.
func (m *memStore) editDocument(ctx context.Context, stream, name string, edit storeparts.DocumentEdit) error {
	_, g, err := m.findGroup(ctx, stream, name)
	if err != nil {
		return err
	}
	return g.editConfig(edit(m.now()))
}
