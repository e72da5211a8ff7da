package memstore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// editDocument is for [storeparts.Documents].
func (m *memStore) editDocument(ctx context.Context, stream, name string, edit storeparts.DocumentEdit) error {
	_, g, err := m.findGroup(ctx, stream, name)
	if err != nil {
		return err
	}
	return g.editConfig(edit(m.now()))
}
