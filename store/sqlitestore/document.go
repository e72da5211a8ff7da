package sqlitestore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// editDocument changes the JSON document of a group in one atomic step, with the time of the store.
// [storeparts.Documents] builds SaveHolds and ChangeHistory on it. No fetch depends on what they write.
func (s *sqliteStore) editDocument(ctx context.Context, stream, name string, edit storeparts.DocumentEdit) error {
	return s.editGroup(ctx, stream, name, edit(s.now()))
}
