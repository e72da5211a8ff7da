package mysqlstore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// editDocument atomically edits a group's JSON settings, using the database's time. [storeparts.Documents] uses it for
// SaveHolds and ChangeHistory, whose changes don't affect fetches.
func (m *mysqlStore) editDocument(ctx context.Context, stream, name string, edit storeparts.DocumentEdit) error {
	if err := m.beginCall(ctx); err != nil {
		return err
	}
	now, err := m.databaseTime(ctx)
	if err != nil {
		return err
	}
	return m.editGroup(ctx, stream, name, edit(now))
}
