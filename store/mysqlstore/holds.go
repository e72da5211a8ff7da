package mysqlstore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/settings"
)

// Consumers save what they hold back in the document of their group, so that the dashboard and the command line can
// show it. It is an edit like any other; see groups.go.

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
