package mysqlstore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// editDocument changes the JSON document of a group in one atomic step, with the time of the store.
// [storeparts.Documents] builds SaveHolds and ChangeHistory on it. No fetch depends on what they write.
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
