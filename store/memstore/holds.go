package memstore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/settings"
)

// SaveHolds implements [rheo.HoldKeeper].
func (m *memStore) SaveHolds(ctx context.Context, stream, name, consumer string, holds []rheo.Hold, keepFor time.Duration) error {
	_, g, err := m.findGroup(ctx, stream, name)
	if err != nil {
		return err
	}
	return g.editConfig(settings.SaveHolds(consumer, holds, m.now(), keepFor))
}
