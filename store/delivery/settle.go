package delivery

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// This file settles and renews leases. Each call turns its request into a storeparts plan, and gives changeLeases
// (swap_leases.go) a function that applies the plan to the ledgers. After a conflict with another process, that
// function runs again on the newer ledger, and the plan overwrites its earlier results.
//
// Package ledger decides what each outcome does to an event. This file decides only what to read, and whether the write
// has to be flushed to disk.

// durability says whether a write must reach the disk before the call returns.
type durability int

const (
	flushNow   durability = iota
	flushLater            // a database crash may undo the write
)

// Settle implements [rheo.Store].
func (e *Engine) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	return withGroup(ctx, e, r.Stream, r.Group, func(g *Group) ([]error, error) { return g.settleLeases(ctx, r, flushNow) })
}

// settleLeases ends leases and returns one result per settlement.
func (g *Group) settleLeases(ctx context.Context, r store.SettleRequest, flush durability) (_ []error, err error) {
	var now time.Time // only needed for delays
	if slices.ContainsFunc(r.Settlements, func(s store.Settlement) bool { return s.Delay > 0 }) {
		now, err = g.storage.Now(ctx)
		if err != nil {
			return nil, err
		}
	}
	plan := storeparts.NewSettle(r, storeparts.Group{Partitions: len(g.partitions)}, now)
	settlement := leaseChange{query: Query{Partitions: plan.Partitions()}}
	for i := range r.Settlements {
		s := &r.Settlements[i]
		settlement.addLease(&s.Lease)
		if s.InTx && s.Outcome != store.Acknowledge {
			settlement.query.TakesLeases = true // stops the handler's transaction from committing if it is still open
		}
	}
	wakes := storeparts.MakesAvailable(r.Settlements) // whether to notify waiting consumers
	settlement.edit = func(_ context.Context, s *step) error {
		s.write.FlushLater = flush == flushLater
		s.write.Wakes = wakes
		for _, c := range s.ledgers {
			dead, isChanged := plan.Apply(c.Partition, c.Ledger)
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
		plan := storeparts.NewRenew(r, storeparts.Group{Partitions: len(g.partitions)}, now)
		renewal := leaseChange{query: Query{Partitions: plan.Partitions()}, isUrgent: true}
		for i := range r.Leases {
			renewal.addLease(&r.Leases[i])
		}
		renewal.edit = func(_ context.Context, s *step) error {
			s.write.FlushLater = true // losing a renewal in a crash only causes a redelivery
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
