package delivery

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file has the calls that end or extend leases. Each call parses its request into a plan of package storekit, and
// passes changeLeases (swap_leases.go) a function that applies the plan to the ledgers of a step. After a conflict with
// another process, the function runs again on the newer ledger, and the plan overwrites its results.
//
// What an outcome does to an event is decided in package ledger. This file decides only what a step reads, and whether its write
// must reach the disk.

// durability says whether a write must reach the disk before the call returns.
type durability int

const (
	flushNow   durability = iota
	flushLater            // a crash of the database may undo the write
)

// Settle implements [rheo.Store].
func (e *Engine) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	return withGroup(ctx, e, r.Stream, r.Group, func(g *Group) ([]error, error) { return g.settleLeases(ctx, r, flushNow) })
}

// settleLeases ends leases, and returns a result for each.
func (g *Group) settleLeases(ctx context.Context, r store.SettleRequest, flush durability) (_ []error, err error) {
	var now time.Time // only a delay needs it
	if slices.ContainsFunc(r.Settlements, func(s store.Settlement) bool { return s.Delay > 0 }) {
		now, err = g.storage.Now(ctx)
		if err != nil {
			return nil, err
		}
	}
	plan := storekit.NewSettle(r, storekit.Group{Partitions: len(g.partitions)}, now)
	settlement := leaseChange{query: Query{Partitions: plan.Partitions()}}
	for i := range r.Settlements {
		s := &r.Settlements[i]
		settlement.addLease(&s.Lease)
		if s.Outcome == store.Retry {
			settlement.query.WithConfig = true // for MaxAttempts
		}
		if s.InTx && s.Outcome != store.Acknowledge {
			settlement.query.TakesLeases = true // the handler's transaction may still be open, and must not commit now
		}
	}
	wakes := storekit.MakesAvailable(r.Settlements) // whether to notify waiting consumers
	settlement.edit = func(_ context.Context, s *step) error {
		s.write.FlushLater = flush == flushLater
		s.write.Wakes = wakes
		for _, c := range s.ledgers {
			dead, isChanged := plan.Apply(c.Partition, c.Ledger, s.config.settings.MaxAttempts)
			c.Rejected = dead
			c.isChanged = c.isChanged || isChanged
		}
		return nil
	}
	if err := g.changeLeases(ctx, &settlement); err != nil {
		return nil, err
	}
	return plan.Results(), nil
}

// Renew implements [rheo.Store].
func (e *Engine) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	return withGroup(ctx, e, r.Stream, r.Group, func(g *Group) ([]error, error) {
		now, err := g.storage.Now(ctx)
		if err != nil {
			return nil, err
		}
		plan := storekit.NewRenew(r, storekit.Group{Partitions: len(g.partitions)}, now)
		renewal := leaseChange{query: Query{Partitions: plan.Partitions()}, isUrgent: true}
		for i := range r.Leases {
			renewal.addLease(&r.Leases[i])
		}
		renewal.edit = func(_ context.Context, s *step) error {
			s.write.FlushLater = true // a lease that ends too early costs only another delivery
			for _, c := range s.ledgers {
				isChanged := plan.Apply(c.Partition, c.Ledger)
				c.isChanged = c.isChanged || isChanged
			}
			return nil
		}
		if err := g.changeLeases(ctx, &renewal); err != nil {
			return nil, err
		}
		return plan.Results(), nil
	})
}
