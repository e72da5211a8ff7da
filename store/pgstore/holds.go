package pgstore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/settings"
)

// SaveHolds implements [rheo.HoldKeeper].
func (p *pgStore) SaveHolds(ctx context.Context, stream, name, consumer string, holds []rheo.Hold, keepFor time.Duration) error {
	if err := p.begin(ctx); err != nil {
		return err
	}
	now, err := p.databaseTime(ctx)
	if err != nil {
		return err
	}
	return p.editGroup(ctx, stream, name, settings.SaveHolds(consumer, holds, now, keepFor))
}
