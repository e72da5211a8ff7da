package delivery

import (
	"context"
	"math"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// Repair implements [rheo.Store]. If it is refused in one partition, it changes none.
func (e *Engine) Repair(ctx context.Context, r store.RepairRequest) (int64, error) {
	return withGroup(ctx, e, r.Stream, r.Group, func(g *Group) (total int64, err error) {
		q := newRepairQuery(storekit.RepairPartitions(r, len(g.partitions)))
		if storekit.ConcernsDeadLetters(r.Action) {
			for _, p := range q.Partitions {
				for _, selected := range storekit.RepairRanges(r, p) {
					q.Dead = append(q.Dead, Range{p, selected.From, selected.To})
				}
			}
		}
		counts := make([]int64, len(g.partitions))
		if err := g.updateLedgers(ctx, q, func(_ context.Context, s *step) error { return s.repairLedgers(r, counts) }); err != nil {
			return 0, err
		}
		for _, count := range counts {
			total += count
		}
		return total, nil
	})
}

func newRepairQuery(partitions []int) Query {
	return Query{Partitions: partitions, WithConfig: true, WithBounds: true, TakesLeases: true, Reopens: true}
}

// repairLedgers changes copies of the ledgers, and sets counts to the number of changed events in each partition.
func (s *step) repairLedgers(r store.RepairRequest, counts []int64) error {
	s.write.Wakes = true
	for _, c := range s.ledgers {
		ranges := storekit.RepairRanges(r, c.Partition)
		if storekit.ConcernsDeadLetters(r.Action) {
			ranges = c.Dead
		}
		c.Ledger = c.Ledger.Clone()
		repaired, err := storekit.Repair(c.Ledger, r.Action, ranges, c.Last)
		if err != nil {
			return err
		}
		c.Rejected, c.Revived, counts[c.Partition] = repaired.Dead, repaired.Removed, repaired.Count
		c.isChanged = c.isChanged || repaired.Count > 0
	}
	return nil
}

// Seek implements [rheo.Store]. It also works if a ledger is damaged.
func (e *Engine) Seek(ctx context.Context, stream, group string, after []int64) error {
	return e.changeGroup(ctx, stream, group, func(g *Group) error {
		if err := storekit.CheckPartitions(len(after), len(g.partitions)); err != nil {
			return err
		}
		q := newRepairQuery(g.all)
		q.Resets = true
		return g.updateLedgers(ctx, q, func(_ context.Context, s *step) error {
			s.write.Wakes = true
			for _, c := range s.ledgers {
				c.Ledger, c.isChanged = ledger.New(max(after[c.Partition], c.First-1)), true
				c.Revived = []store.Range{{From: c.Ledger.Cursor() + 1, To: math.MaxInt64}}
			}
			return nil
		})
	})
}

// RewriteLedgers writes all ledgers of a group as they are. If your store keeps [ledger.Ledger.Held] beside them, call it after a change of the ordering.
func (e *Engine) RewriteLedgers(ctx context.Context, stream, group string) error {
	err := e.changeGroup(ctx, stream, group, func(g *Group) error {
		return g.updateLedgers(ctx, Query{Partitions: g.all, WithConfig: true}, func(_ context.Context, s *step) error {
			s.write.Wakes = true
			for _, c := range s.ledgers {
				c.isChanged = true
			}
			return nil
		})
	})
	return addDoubt(err, true)
}

// Pending implements [rheo.Store].
func (e *Engine) Pending(ctx context.Context, r store.PendingRequest) ([]store.PendingEvent, error) {
	return withGroup(ctx, e, r.Stream, r.Group, func(g *Group) (page []store.PendingEvent, err error) {
		partitions := g.all[min(r.AfterPartition, len(g.all)-1):]
		q := &Query{Partitions: partitions, WithConfig: true, Notes: allOf(partitions)}
		snapshot, err := g.storage.Load(ctx, q)
		if err != nil {
			return nil, err
		}
		s, err := g.newStep(q, &snapshot)
		if err != nil {
			return nil, err
		}
		for _, c := range s.ledgers {
			page = storekit.PendingEvents(page, r, c.Partition, c.Ledger, s.now)
		}
		return page, nil
	})
}
