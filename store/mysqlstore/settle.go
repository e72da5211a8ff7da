package mysqlstore

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Settle implements [rheo.Store].
func (m *mysqlStore) Settle(ctx context.Context, r store.SettleRequest) (results []error, err error) {
	err = m.withGroup(ctx, r.Stream, r.Group, m.readGroup, func(g *group) error {
		now, err := m.databaseTime(ctx)
		if err != nil {
			return err
		}
		settle, change := g.planSettle(r, now)
		results = settle.Results()
		return m.changeLeases(ctx, g, settle.Partitions(), change)
	})
	if err != nil {
		return nil, err
	}
	if storekit.MakesAvailable(r.Settlements) {
		m.watcher.wakeStream(r.Stream)
	}
	return results, nil
}

func (g *group) planSettle(r store.SettleRequest, now time.Time) (*storekit.Settle, ledgerChange) {
	plan := g.currentPlan()
	settle := storekit.NewSettle(r, plan, now)
	return settle, newLeaseChange(func(u *ledgerUpdate) { u.dead, u.isChanged = settle.Apply(u.partition, u.ledger, plan.MaxAttempts) })
}

// Renew implements [rheo.Store].
func (m *mysqlStore) Renew(ctx context.Context, r store.RenewRequest) (results []error, err error) {
	err = m.withGroup(ctx, r.Stream, r.Group, m.readGroup, func(g *group) error {
		now, err := m.databaseTime(ctx)
		if err != nil {
			return err
		}
		renew := storekit.NewRenew(r, g.currentPlan(), now)
		results = renew.Results()
		return m.changeLeases(ctx, g, renew.Partitions(), newLeaseChange(func(u *ledgerUpdate) { u.isChanged = renew.Apply(u.partition, u.ledger) }))
	})
	if err != nil {
		return nil, err
	}
	return results, nil
}

// newLeaseChange returns a change that calls apply for each ledger. Only a write shows that a cached ledger is up to date. So if a
// cached ledger has none of the leases, the database must be asked.
func newLeaseChange(apply func(*ledgerUpdate)) ledgerChange {
	return func(q *session, updates []*ledgerUpdate) error {
		for _, u := range updates {
			apply(u)
			if !u.isChanged && !q.inTransaction {
				return errOutdated
			}
		}
		return nil
	}
}

func (m *mysqlStore) changeLeases(ctx context.Context, g *group, partitions []int, change ledgerChange) error {
	if err := g.lockCached(ctx, partitions); err != nil {
		return err
	}
	defer g.unlockCached(partitions)
	return m.changeLedgers(ctx, g, partitions, change)
}
