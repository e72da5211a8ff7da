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
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file has the calls with which operators change a group in rows: repairs, such as a replay or a redrive of dead
// letters, and Seek. The rules are in repair_events.sql, reopen_queues.sql and seek_cursor.sql, in sql/functions/rows.
//
// A repair works in steps of 1,000 events for each partition, so that fetches go on in between. A larger one is therefore not atomic, and an error
// after the first step must wrap ErrAmbiguous. Each step must visit the partitions in ascending order, which is the order of the locks.
//
// Two repairs can name keys. Wake ends the delays that a circuit breaker has set. OpenKeys ends the wait of keys that a limit has postponed.
// If the group has no cursor, a call returns errSwitched; see withProgress.

var repairActions = []store.RepairAction{
	store.Replay, store.Redrive, store.Discard, store.RetryNow, store.Wake, store.GiveUp, store.GiveUpInFlight, store.OpenKeys,
}

// repairStep is what one step of a repair has done in a partition.
type repairStep struct {
	changed *int64 // how many events, or keys for OpenKeys; nil if the group is gone or has switched to ledgers
	next    *int64 // where the next step begins; nil if nothing is left
}

func (g *rowsGroup) repair(ctx context.Context, r store.RepairRequest) (total int64, err error) {
	if !slices.Contains(repairActions, r.Action) {
		return 0, fmt.Errorf("%w: repair action %q is unknown", rheo.ErrInvalid, r.Action)
	}
	s := g.group.stream
	remaining := make(map[int][]store.Range)
	for _, partition := range storekit.RepairPartitions(r, s.partitions) {
		remaining[partition] = storekit.RepairRanges(r, partition)
	}
	if err := s.checkPartitions(slices.Collect(maps.Keys(remaining))); err != nil {
		return 0, err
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

// takeRepairStep repairs the first page of the remaining ranges in each partition. It removes that from the map, and so each partition that is done.
func (g *rowsGroup) takeRepairStep(ctx context.Context, r *store.RepairRequest, remaining map[int][]store.Range) (changed int64, err error) {
	var keys []string
	if len(r.Keys) > 0 && (r.Action == store.Wake || r.Action == store.OpenKeys) {
		keys = r.Keys
	}
	partitions := slices.Sorted(maps.Keys(remaining))
	steps := make([]repairStep, len(partitions))
	var hasNoCursor bool
	err = g.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		if r.Action == store.Replay { // a trim keeps the events of all other actions
			g.queueAwaitTrim(batch, g.group.stream)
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
		return 0, errSwitched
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

// queueRepair adds one step to the batch. Ranges have sequences, except for [store.OpenKeys], which pages through keys by the time until which they
// are postponed. It uses From as that time: by default 1 in the first step, which is before all times, and then what the last step has returned.
func (g *rowsGroup) queueRepair(batch *pgx.Batch, action store.RepairAction, partition int, ranges []store.Range, keys []string) *pgx.QueuedQuery {
	now := g.clock.NowParameter()
	if action == store.OpenKeys && len(ranges) > 0 {
		return batch.Queue(g.sql("rows/open_keys"), g.group.id, partition, now, keys, ranges[0].From)
	}
	return batch.Queue(g.sql("rows/repair"), g.group.stream.id, g.group.id, partition, now, string(action), formatRanges(ranges), keys)
}

// cutRanges returns the part of the ranges that the step has not come to.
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

// formatRanges returns the text of an int8multirange.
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

// seek moves the cursors of all partitions in one transaction. A group has a cursor in all of them, or in none.
func (g *rowsGroup) seek(ctx context.Context, after []int64) error {
	s := g.group.stream
	if err := storekit.CheckPartitions(len(after), s.partitions); err != nil {
		return err
	}
	var hasCursor bool
	err := g.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		g.queueAwaitTrim(batch, s)
		for partition, sequence := range after {
			batch.Queue(g.sql("rows/seek"), s.id, g.group.id, partition, g.clock.NowParameter(), sequence).
				QueryRow(func(row pgx.Row) error { return row.Scan(&hasCursor) })
		}
	})
	if err != nil {
		return err
	}
	if !hasCursor {
		return errSwitched
	}
	g.notifyWatchers(s.name)
	return nil
}
