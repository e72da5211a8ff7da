package pgstore

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A group has a row for each unfinished event. The delivery logic is in sql/functions/rows, and the rows_*.go files
// only pass requests to it. See docs/design/postgres.md.
//
// A few costs grow with a group's leases. A fetch skips one row for each busy key that has events queued. It scans the
// expired leases for a suspect, which no index singles out, and with OrderingPartition it scans an expired batch for
// its first event. Group.Info scans all leases.
//
// Beside an old snapshot, four situations cost up to one page for each dead row that they step over:
//
//   - A retry or a renewal steps over the event's earlier ones, because they share a primary key.
//   - Until a slow event's lease is first renewed, each fetch steps over the events that were fetched after it.
//   - A fetch for a suspect steps over earlier suspects, because their index has no low-water mark.
//   - When the circuit breaker or RetryNow makes events due early, retries step over the old rows until the original
//     due times have passed.

// withGroup calls use with the cached group. If use finds that the group is gone, withGroup looks it up again and
// retries, because a new group may have the same name. It never repeats a call that may have taken effect.
func (p *pgStore) withGroup(ctx context.Context, stream, name string, use func(*group) error) error {
	const maxLookups = 3
	for lookup := 1; ; lookup++ {
		g, err := p.findGroup(ctx, stream, name)
		if err != nil {
			return err
		}
		err = use(g)
		if !errors.Is(err, rheo.ErrNotFound) || errors.Is(err, rheo.ErrAmbiguous) {
			return err
		}
		p.streams.CompareAndDelete(stream, g.stream) // also invalidates the stream's cached groups
		if lookup == maxLookups {
			return err
		}
	}
}

// Fetch implements [rheo.Store].
func (p *pgStore) Fetch(ctx context.Context, r store.FetchRequest) (deliveries []*rheo.Delivery, report store.FetchReport, err error) {
	var outcome fetchOutcome
	end := p.watchFetch(&r)
	err = p.withGroup(ctx, r.Stream, r.Group, func(g *group) (err error) {
		deliveries, report, err = g.fetch(ctx, r, &outcome)
		return err
	})
	outcome.leased = len(deliveries)
	end(outcome, &report, err)
	return deliveries, report, err
}

// Renew implements [rheo.Store].
func (p *pgStore) Renew(ctx context.Context, r store.RenewRequest) (results []error, err error) {
	err = p.withGroup(ctx, r.Stream, r.Group, func(g *group) (err error) {
		results, err = g.renew(ctx, r)
		return err
	})
	return results, err
}

// Settle implements [rheo.Store].
func (p *pgStore) Settle(ctx context.Context, r store.SettleRequest) (results []error, err error) {
	err = p.withGroup(ctx, r.Stream, r.Group, func(g *group) (err error) {
		results, err = g.settle(ctx, r.Settlements)
		return err
	})
	return results, err
}

// Pending implements [rheo.Store].
func (p *pgStore) Pending(ctx context.Context, r store.PendingRequest) (page []store.PendingEvent, err error) {
	err = p.withGroup(ctx, r.Stream, r.Group, func(g *group) (err error) {
		page, err = g.listPending(ctx, r)
		return err
	})
	return page, err
}

// Repair implements [rheo.Store].
func (p *pgStore) Repair(ctx context.Context, r store.RepairRequest) (changed int64, err error) {
	err = p.withGroup(ctx, r.Stream, r.Group, func(g *group) (err error) {
		changed, err = g.repair(ctx, r)
		return err
	})
	return changed, err
}

// Seek implements [rheo.Store].
func (p *pgStore) Seek(ctx context.Context, stream, name string, after []int64) error {
	return p.withGroup(ctx, stream, name, func(g *group) error { return g.seek(ctx, after) })
}

// queueCheck sets *isGone if the group has been deleted.
func (g *group) queueCheck(batch *pgx.Batch, isGone *bool) {
	batch.Queue(g.sql("rows/check"), g.id).QueryRow(func(row pgx.Row) error { return row.Scan(isGone) })
}
