package pgstore

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// This file implements Settle and Renew. The rules are in settle_events.sql and renew_leases.sql in sql/functions/rows.
// Each call is one round trip with one statement per partition, whose array arguments have one element per lease, in
// the lock order that sortLeases establishes.
//
// Settle must not return until its outcomes are durable. However, every outcome except an acknowledgement locks the
// cursor, and fetches shouldn't have to wait for the disk. In that case settle_events commits asynchronously, and a
// second, synchronous commit flushes both transactions.

func (g *group) settle(ctx context.Context, settlements []store.Settlement) ([]error, error) {
	s := g.stream
	list := sortLeases(len(settlements), s.partitions, func(i int) *store.Lease { return &settlements[i].Lease })
	err := g.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		locksCursor := false
		for partition, items := range list.byPartition() {
			sequences, claims := splitKeys(items)
			columns := listOutcomes(settlements, items)
			locksCursor = locksCursor || !columns.areAllAcks()
			batch.Queue(g.sql("rows/settle"), g.id, partition, g.clock.NowParameter(), sequences, claims, listAfters(settlements, items),
				columns.outcomes, columns.delays, columns.reasons, columns.heldFlags).Query(list.readRefused(partition))
		}
		if len(list.items) == 0 { // still report a missing group
			g.queueCheck(batch, &list.hasNoCursor)
		}
		if locksCursor { // unlock the cursor, and then wait for the disk in a second transaction
			batch.Queue("COMMIT AND CHAIN")
			batch.Queue(g.sql("confirm"), s.name)
		}
	})
	if err != nil {
		return nil, err
	}
	if list.hasNoCursor {
		return nil, storeparts.ErrNoGroup
	}
	if storeparts.MakesAvailable(settlements) {
		g.notifyGroup(s.name, g.name, len(settlements))
	}
	return list.settleResults(), nil
}

// listAfters returns, for each item, the event that must be finished first ([store.Settlement].After), or nil if no
// item has one. A release ignores After unless it saves a handler's partial progress (Continues).
func listAfters(settlements []store.Settlement, items []leaseItem) (afters []int64) {
	for i, item := range items {
		s := &settlements[item.index]
		isPlainRelease := s.Outcome == store.Release && !s.Continues
		if s.After == 0 || isPlainRelease {
			continue
		}
		if afters == nil {
			afters = make([]int64, len(items))
		}
		afters[i] = s.After
	}
	return afters
}

// outcomeColumns holds array arguments for settle_events. They are all nil if every settlement is an acknowledgement.
type outcomeColumns struct {
	outcomes, reasons []string
	delays            []int64
	heldFlags         []bool // a circuit breaker chose the delay
}

func (c *outcomeColumns) areAllAcks() bool { return c.outcomes == nil }

func listOutcomes(settlements []store.Settlement, items []leaseItem) (c outcomeColumns) {
	if !slices.ContainsFunc(items, func(item leaseItem) bool { return settlements[item.index].Outcome != store.Acknowledge }) {
		return c
	}
	for _, item := range items {
		s := &settlements[item.index]
		outcome := string(s.Outcome)
		if s.Outcome == store.Release && s.Continues {
			outcome = "continue"
		}
		c.outcomes = append(c.outcomes, outcome)
		c.reasons = append(c.reasons, s.Reason)
		c.delays = append(c.delays, s.Delay.Microseconds())
		c.heldFlags = append(c.heldFlags, s.Held)
	}
	return c
}

func (g *group) renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	list := sortLeases(len(r.Leases), g.stream.partitions, func(i int) *store.Lease { return &r.Leases[i] })
	err := g.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		for partition, items := range list.byPartition() {
			sequences, claims := splitKeys(items)
			aloneFlags := make([]bool, len(items))
			for i, item := range items {
				// Alone means that the process is handling nothing else, so a crash can be blamed on this event.
				aloneFlags[i] = r.Leases[item.index].Alone
			}
			batch.Queue(g.sql("rows/renew"), g.id, partition, g.clock.NowParameter(), sequences, claims, aloneFlags,
				r.LeaseDuration.Microseconds()).Query(list.readRefused(partition))
		}
		if len(list.items) == 0 { // still report a missing group
			g.queueCheck(batch, &list.hasNoCursor)
		}
	})
	if err != nil {
		return nil, err
	}
	if list.hasNoCursor {
		return nil, storeparts.ErrNoGroup
	}
	return list.renewResults(), nil
}
