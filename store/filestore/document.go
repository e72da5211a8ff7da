package filestore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// editDocument is for [storeparts.Documents].
func (f *fileStore) editDocument(ctx context.Context, stream, name string, edit storeparts.DocumentEdit) error {
	d, err := f.beginCall(ctx)
	if err != nil {
		return err
	}
	now := d.currentTime()
	f.endCall()
	return f.editGroup(ctx, stream, name, edit(now))
}
