package kvstore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// editDocument is for [storeparts.Documents].
func (k *kvStore) editDocument(ctx context.Context, stream, name string, edit storeparts.DocumentEdit) error {
	return k.changeGroup(ctx, stream, name, func(g *group) {
		g.tx.noteError(g.editConfig(edit(g.tx.now)))
	})
}
