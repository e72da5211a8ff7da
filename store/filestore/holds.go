package filestore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/settings"
)

// SaveHolds implements [rheo.HoldKeeper].
func (f *fileStore) SaveHolds(ctx context.Context, stream, name, consumer string, holds []rheo.Hold, keepFor time.Duration) error {
	d, err := f.beginCall(ctx)
	if err != nil {
		return err
	}
	now := d.currentTime()
	f.endCall()
	return f.editGroup(ctx, stream, name, settings.SaveHolds(consumer, holds, now, keepFor))
}
