package mysqlstore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/settings"
)

// SaveHolds implements [rheo.HoldKeeper].
func (m *mysqlStore) SaveHolds(ctx context.Context, stream, name, consumer string, holds []rheo.Hold, keepFor time.Duration) error {
	if err := m.beginCall(ctx); err != nil {
		return err
	}
	now, err := m.databaseTime(ctx)
	if err != nil {
		return err
	}
	return m.editGroup(ctx, stream, name, settings.SaveHolds(consumer, holds, now, keepFor))
}
