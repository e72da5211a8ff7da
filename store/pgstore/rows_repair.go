package pgstore

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// This file implements Seek and repairs, such as replays and redrives. The rules are in repair_events.sql,
// reopen_queues.sql and seek_cursor.sql in sql/functions/rows.
//
// A repair works in steps of 1,000 events per partition, so that fetches can continue in between. A large repair is
// therefore not atomic, and an error after the first step must wrap ErrAmbiguous. Each step must visit the partitions
// in ascending order, which is the lock order.
//
// Two repairs can be restricted to certain keys: Wake, which ends delays set by a circuit breaker, and OpenKeys, which
// resumes keys that a limit has postponed.

var repairActions = []store.RepairAction{
	store.Replay, store.Redrive, store.Discard, store.RetryNow, store.Wake, store.EndDelay, store.GiveUp, store.GiveUpInFlight, store.OpenKeys,
}

type repairStep struct {
	changed *int64 // number of events, or of keys for OpenKeys; nil if the group is gone
	next    *int64 // where the next step starts, or nil if nothing is left
}

func (g *group) repair(ctx context.Context, r store.RepairRequest) (total int64, err error) {
	if !slices.Contains(repairActions, r.Action) {
		return 0, fmt.Errorf("%w: repair action %q is unknown", rheo.ErrInvalid, r.Action)
	}
	s := g.stream
	remaining := make(map[int][]store.Range)
	for _, partition := range storeparts.RepairPartitions(r, s.partitions) {
		remaining[partition] = storeparts.RepairRanges(r, partition)
	}
	if err := s.checkPartitions(slices.Collect(maps.Keys(remaining))); err != nil {
		return 0, err
	}
	if r.LockToken != 0 && len(remaining) == 1 {
		return g.repairWithLock(ctx, &r, storeparts.RepairPartitions(r, s.partitions)[0])
	}
	for isFirst := true; isFirst || len(remaining) > 0; isFirst = false {
		changed, err := g.takeRepairStep(ctx, &r, remaining)
		if err != nil && !isFirst {
			return 0, fmt.Errorf("%w: only some of the events were repaired; repeat the call: %w", rheo.ErrAmbiguous, err)
		}
		if err != nil {
			return 0, err
		}
		total += changed
		g.notifyWatchers(s.name)
	}
	return total, nil
}

// takeRepairStep repairs the first page of each partition's remaining ranges, and removes that page from the map.
// Partitions that are done are deleted from it.
func (g *group) takeRepairStep(ctx context.Context, r *store.RepairRequest, remaining map[int][]store.Range) (changed int64, err error) {
	var keys []string
	if len(r.Keys) > 0 && (r.Action == store.Wake || r.Action == store.OpenKeys) {
		keys = r.Keys
	}
	partitions := slices.Sorted(maps.Keys(remaining))
	steps := make([]repairStep, len(partitions))
	var hasNoCursor bool
	err = g.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		if r.Action == store.Replay { // only a replay can need events that a trim would delete
			g.queueAwaitTrim(batch, g.stream)
		}
		g.queueCheck(batch, &hasNoCursor)
		for i, partition := range partitions {
			g.queueRepair(batch, r.Action, partition, remaining[partition], keys).
				QueryRow(func(row pgx.Row) error { return row.Scan(&steps[i].changed, &steps[i].next) })
		}
	})
	if err != nil {
		return 0, err
	}
	if hasNoCursor || slices.ContainsFunc(steps, func(s repairStep) bool { return s.changed == nil }) {
		return 0, storeparts.ErrNoGroup
	}
	for i, partition := range partitions {
		changed += *steps[i].changed
		remaining[partition] = steps[i].cutRanges(remaining[partition])
		if len(remaining[partition]) == 0 {
			delete(remaining, partition)
		}
	}
	return changed, nil
}

// queueRepair queues one step. The ranges normally contain sequences, but [store.OpenKeys] pages through keys by the
// time at which they resume. From then holds that time, which starts at 1 by default.
func (g *group) queueRepair(batch *pgx.Batch, action store.RepairAction, partition int, ranges []store.Range, keys []string) *pgx.QueuedQuery {
	now := g.clock.NowParameter()
	if action == store.OpenKeys && len(ranges) > 0 {
		return batch.Queue(g.sql("rows/open_keys"), g.id, partition, now, keys, ranges[0].From)
	}
	if action == store.EndDelay {
		batch.Queue(g.sql("rows/end_delay_begin"))
		batch.Queue(g.sql("rows/lock_cursor"), g.id, partition)
		return batch.Queue(g.sql("rows/end_delay"), g.stream.id, g.id, partition, now, formatRanges(ranges))
	}
	return batch.Queue(g.sql("rows/repair"), g.stream.id, g.id, partition, now, string(action), formatRanges(ranges), keys)
}

// cutRanges returns the part of the ranges that the step didn't reach.
func (s repairStep) cutRanges(ranges []store.Range) (remaining []store.Range) {
	if s.next == nil {
		return nil
	}
	for _, r := range ranges {
		if r.To >= *s.next {
			remaining = append(remaining, store.Range{From: max(r.From, *s.next), To: r.To})
		}
	}
	return remaining
}

// formatRanges formats the ranges as an int8multirange.
func formatRanges(ranges []store.Range) string {
	const largest = math.MaxInt64 / 2 // leaves room for the server's arithmetic
	var parts []string
	for _, r := range ranges {
		to := min(r.To, largest)
		if r.From <= to {
			parts = append(parts, fmt.Sprintf("[%d,%d]", r.From, to))
		}
	}
	return "{" + strings.Join(parts, ",") + "}"
}

// seek moves the cursors of all partitions in one transaction. A group has either all its cursors or none, so checking
// the last result is enough.
func (g *group) seek(ctx context.Context, after []int64) error {
	s := g.stream
	if err := storeparts.CheckPartitions(len(after), s.partitions); err != nil {
		return err
	}
	var hasCursor bool
	err := g.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		g.queueAwaitTrim(batch, s)
		for partition, sequence := range after {
			batch.Queue(g.sql("rows/seek"), s.id, g.id, partition, g.clock.NowParameter(), sequence).
				QueryRow(func(row pgx.Row) error { return row.Scan(&hasCursor) })
		}
	})
	if err != nil {
		return err
	}
	if !hasCursor {
		return storeparts.ErrNoGroup
	}
	g.notifyWatchers(s.name)
	return nil
}
