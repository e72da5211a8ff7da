package filestore

import (
	"context"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// editDocument atomically edits a group's JSON settings, passing the store's current time to edit.
// [storeparts.Documents] uses it for SaveHolds and ChangeHistory, whose changes don't affect fetches.
func (f *fileStore) editDocument(ctx context.Context, stream, name string, edit storeparts.DocumentEdit) error {
	d, err := f.beginCall(ctx)
	if err != nil {
		return err
	}
	now := d.currentTime()
	f.endCall()
	return f.editGroup(ctx, stream, name, edit(now))
}
