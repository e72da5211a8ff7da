package kvstore

import (
	"context"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Renew implements [rheo.Store].
func (k *kvStore) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	return withGroup(ctx, k.db.Update, r.Stream, r.Group, func(g *group) ([]error, error) {
		renew := storekit.NewRenew(r, g.planSettings(), g.tx.now)
		for _, p := range renew.Partitions() {
			if l := g.getLedger(p); renew.Apply(p, l) {
				g.putLedger(p, l)
			}
		}
		return renew.Results(), nil
	})
}

// Settle implements [rheo.Store].
func (k *kvStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	if storekit.MakesAvailable(r.Settlements) {
		defer k.hubs.Stream(r.Stream).Wake()
	}
	return withGroup(ctx, k.db.Update, r.Stream, r.Group, func(g *group) ([]error, error) {
		settle := storekit.NewSettle(r, g.planSettings(), g.tx.now)
		for _, p := range settle.Partitions() {
			l := g.getLedger(p)
			if dead, changed := settle.Apply(p, l, g.Config.MaxAttempts); changed {
				g.putLedger(p, l, dead...)
			}
		}
		return settle.Results(), nil
	})
}
