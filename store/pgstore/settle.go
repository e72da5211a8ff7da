package pgstore

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Settle implements [rheo.Store].
func (p *pgStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	g, err := p.findGroup(ctx, r.Stream, r.Group)
	if err != nil {
		return nil, err
	}
	results, err := p.settleLeases(ctx, g, r, false)
	if err == nil && storekit.MakesAvailable(r.Settlements) {
		p.notifyWatchers(r.Stream)
	}
	return results, err
}

// settleLeases ends leases. If flushLater is true, a crash of the server may lose that.
func (p *pgStore) settleLeases(ctx context.Context, g *group, r store.SettleRequest, flushLater bool) ([]error, error) {
	now, err := p.settleTime(ctx, r)
	if err != nil {
		return nil, err
	}
	settle := storekit.NewSettle(r, g.plan, now)
	change := ledgerChange{
		group: g,
		apply: func(u *ledgerUpdate) (changed bool, err error) {
			u.dead, changed = settle.Apply(u.partition, u.ledger, g.plan.MaxAttempts)
			return changed, nil
		},
		lost:       func() int { return countErrors(settle.Results()) },
		takes:      slices.ContainsFunc(r.Settlements, func(s store.Settlement) bool { return s.InTx && s.Outcome != store.Acknowledge }),
		flushLater: flushLater,
	}
	if err := p.updateLedgers(ctx, change, settle.Partitions()); err != nil {
		return nil, err
	}
	return settle.Results(), nil
}

// settleTime returns the time of the database if a settlement has a delay. Otherwise nothing needs it.
func (p *pgStore) settleTime(ctx context.Context, r store.SettleRequest) (time.Time, error) {
	if !slices.ContainsFunc(r.Settlements, func(s store.Settlement) bool { return s.Delay > 0 }) {
		return time.Time{}, nil
	}
	return p.databaseTime(ctx)
}

// Renew implements [rheo.Store].
func (p *pgStore) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	g, err := p.findGroup(ctx, r.Stream, r.Group)
	if err != nil {
		return nil, err
	}
	now, err := p.databaseTime(ctx)
	if err != nil {
		return nil, err
	}
	renew := storekit.NewRenew(r, g.plan, now)
	change := ledgerChange{
		group:      g,
		apply:      func(u *ledgerUpdate) (changed bool, err error) { return renew.Apply(u.partition, u.ledger), nil },
		lost:       func() int { return countErrors(renew.Results()) },
		flushLater: true,
	}
	if err := p.updateLedgers(ctx, change, renew.Partitions()); err != nil {
		return nil, err
	}
	return renew.Results(), nil
}

func countErrors(results []error) int {
	n := 0
	for _, err := range results {
		if err != nil {
			n++
		}
	}
	return n
}
