package sqlitestore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// editDocument is for [storeparts.Documents].
func (s *sqliteStore) editDocument(ctx context.Context, stream, name string, edit storeparts.DocumentEdit) error {
	return s.editGroup(ctx, stream, name, edit(s.now()))
}
