package kvstore

import (
	"context"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Pending implements [rheo.Store].
func (k *kvStore) Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error) {
	return withGroup(ctx, k.db.View, r.Stream, r.Group, func(g *group) (page []store.PendingEvent, _ error) {
		for p := range g.stream.Config.Partitions {
			page = storekit.PendingEvents(page, r, p, g.getLedger(p), g.tx.now)
		}
		return page, nil
	})
}
