package kvstore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/settings"
)

// SaveHolds implements [rheo.HoldKeeper].
func (k *kvStore) SaveHolds(ctx context.Context, stream, name, consumer string, holds []rheo.Hold, keepFor time.Duration) error {
	return k.changeGroup(ctx, stream, name, func(g *group) {
		g.tx.noteError(g.editConfig(settings.SaveHolds(consumer, holds, g.tx.now, keepFor)))
	})
}
