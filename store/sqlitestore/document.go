package sqlitestore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// editDocument atomically edits a group's JSON document, using the store's clock. [storeparts.Documents] builds
// SaveHolds and ChangeHistory on it, and no fetch depends on what those two write.
func (s *sqliteStore) editDocument(ctx context.Context, stream, name string, edit storeparts.DocumentEdit) error {
	return s.editGroup(ctx, stream, name, edit(s.now()))
}
