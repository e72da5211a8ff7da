package sqlitestore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/settings"
)

// SaveHolds implements [rheo.HoldKeeper].
func (s *sqliteStore) SaveHolds(ctx context.Context, stream, name, consumer string, holds []rheo.Hold, keepFor time.Duration) error {
	return s.editGroup(ctx, stream, name, settings.SaveHolds(consumer, holds, s.now(), keepFor))
}
