package delivery

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file applies a repair to one partition's ledger and waiting rows.
//
// To add an action, add a case to repairLedger or [storeparts.Repair], to pgstore's repair_events.sql or
// repair_queued.sql, and to redisstore's scripts. An action must do a bounded amount of work and return the remaining
// ranges in Repaired.Rest, so that repair.go calls it again. It works on a copy of the ledger, which it may leave half
// changed after an error.

// repairLedger replaces c's ledger with a repaired copy.
func (m *memory) repairLedger(ctx context.Context, s *step, c *Change, r *store.RepairRequest, ranges []store.Range) (storeparts.Repaired, error) {
	rows, err := s.rowsOf(c)
	if err != nil {
		return storeparts.Repaired{}, err
	}
	c.Ledger = c.Ledger.Clone()
	reopensEvents := len(ranges) > 0 && (r.Action == store.Replay || r.Action == store.Redrive)
	switch {
	case r.Action == store.OpenKeys:
		return openKeys(ctx, c.Ledger, rows, r.Keys, ranges, s.now)
	case r.Action == store.Wake && len(r.Keys) > 0:
		return wakeKeys(ctx, c.Ledger, rows, r.Keys, ranges)
	case r.Action == store.GiveUpInFlight:
		return giveUpInFlight(ctx, c.Ledger, rows, ranges, s.now)
	case reopensEvents && rows != nil: // rows is nil if the store doesn't support waiting rows
		// A ledger's size is limited, so if it is already half full, this round only parks events to make room and
		// leaves all the ranges for the next round.
		moved, err := waiting.MakeRoom(ctx, c.Ledger, m.newRowStorage(s.reader, c.Partition, rows), s.config.settings.KeyOrdered, s.now.UnixMicro())
		if moved != nil || err != nil {
			return storeparts.Repaired{Waiting: moved, Rest: ranges}, err
		}
	}
	// No new event may overtake a redriven one in an ordered partition, so a due time would gain nothing, and would stop
	// the group's counts from showing that the events wait for each other. The ranges contain only dead letters.
	if r.Action == store.Redrive && s.config.settings.Ordered {
		return storeparts.Repair(c.Ledger, store.Replay, ranges, c.Last)
	}
	if r.Action == store.Redrive && rows != nil {
		return m.redrive(ctx, s, c, rows, ranges)
	}
	// Passing c.Last stops Replay and Redrive at the end of the log.
	return storeparts.RepairWithRows(ctx, c.Ledger, rows, r.Action, ranges, c.Last)
}

// redrive reopens dead letters. They normally stay in the ledger, which is much cheaper than a waiting row for each.
func (m *memory) redrive(ctx context.Context, s *step, c *Change, rows waiting.Source, ranges []store.Range) (storeparts.Repaired, error) {
	repaired, err := storeparts.Repair(c.Ledger, store.Redrive, ranges, c.Last)
	if err != nil {
		return repaired, err
	}
	redriven := c.Ledger.CountRedriven()
	var maxRows int
	switch {
	case redriven <= ledger.FewDelayed:
		return repaired, nil
	// Under a limit, fetches would lease nothing until they had parked all of the events.
	case redriven > ledger.MaxRedriven, s.config.hasLimits(s.now):
		maxRows = math.MaxInt
	// Long runs of one key are cheap to park, and only then do the group's counts show that they wait for their key.
	case s.config.settings.NeedsKeys() && repaired.Count > ledger.FewDelayed:
		maxRows = int(repaired.Count / ledger.FewDelayed)
	default:
		return repaired, nil
	}
	storage := m.newRowStorage(s.reader, c.Partition, rows)
	reopened := storeparts.LedgerRanges(repaired.Removed)
	repaired.Waiting, err = waiting.ParkRedriven(ctx, c.Ledger, storage, reopened, maxRows, s.config.settings.KeyOrdered, s.now.UnixMicro())
	return repaired, err
}

// giveUpInFlight implements [store.GiveUpInFlight] by dead-lettering the unfinished events in the ranges. An event with
// a valid lease is dead-lettered only after its handler has stopped.
func giveUpInFlight(ctx context.Context, l *ledger.Ledger, source waiting.Source, ranges []store.Range, now time.Time) (storeparts.Repaired, error) {
	repaired, err := storeparts.RepairWithRows(ctx, l, source, store.GiveUp, ranges, l.Cursor())
	if err != nil {
		return storeparts.Repaired{}, err
	}
	stopping, dead := l.GiveUpLeases(storeparts.LedgerRanges(ranges), now.UnixMicro())
	repaired.Count += stopping
	for _, d := range dead {
		repaired.Count += d.To - d.From + 1
	}
	repaired.Dead = append(repaired.Dead, dead...)
	slices.SortFunc(repaired.Dead, func(a, b ledger.Dead) int { return cmp.Compare(a.From, b.From) })
	return repaired, nil
}

// wakeKeys implements a [store.Wake] for specific keys, making their events due if a circuit breaker deferred them. It
// rewrites only those keys' rows.
func wakeKeys(ctx context.Context, l *ledger.Ledger, source waiting.Source, keys []string, ranges []store.Range) (storeparts.Repaired, error) {
	var woken int64
	w, remaining, err := waiting.EditLanes(ctx, l, source, listLanes(keys), storeparts.LedgerRanges(ranges), func(part []ledger.Range) {
		woken = l.Wake(part)
	})
	repaired := storeparts.Repaired{Count: woken, Waiting: w}
	for _, r := range remaining {
		repaired.Rest = append(repaired.Rest, store.Range(r))
	}
	return repaired, err
}

// openKeys implements [store.OpenKeys] by reopening the lanes (per-key queues) that a rate limit has postponed. Without
// keys, it pages through all lanes in the order in which they are due. To reuse the loop in repair.go, it treats the
// range as a page cursor: ranges[0].From is the due time at which this page starts, and the result's Rest has the time
// for the next page.
func openKeys(ctx context.Context, l *ledger.Ledger, source waiting.Source, keys []string, ranges []store.Range, now time.Time) (storeparts.Repaired, error) {
	if len(ranges) == 0 {
		return storeparts.Repaired{}, nil
	}
	fromTurn := ranges[0].From
	w, opened, nextTurn, err := waiting.OpenLanes(ctx, l, source, listLanes(keys), fromTurn, now.UnixMicro())
	repaired := storeparts.Repaired{Count: opened, Waiting: w}
	hasMorePages := nextTurn != 0
	if hasMorePages {
		repaired.Rest = []store.Range{{From: nextTurn, To: math.MaxInt64}}
	}
	return repaired, err
}

// listLanes returns the keys' lane IDs in ascending order. The conversion must match laneOf in package waiting, or Wake
// and OpenKeys would silently find nothing.
func listLanes(keys []string) []int64 {
	lanes := make([]int64, len(keys))
	for i, key := range keys {
		lanes[i] = int64(storeparts.HashKey(key))
	}
	slices.Sort(lanes)
	return slices.Compact(lanes)
}
