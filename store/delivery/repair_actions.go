package delivery

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file applies a repair to one partition, for repair.go. It works on a ledger and on its waiting rows.
// For example, to end the circuit breaker's delay for the key "alice", wakeKeys changes only the rows of her lane.
//
// A new action needs a case in repairLedger or in [storekit.Repair]. It must do a bounded part, and return the ranges that remain in Repaired.Rest;
// repair.go calls it again until none remain. It may leave the ledger half changed after an error, because it gets a copy.
// It also needs twins: in pgstore's repair_events.sql or repair_queued.sql, and in a script of redisstore.

// repairLedger replaces the ledger of c with a repaired copy.
func (m *memory) repairLedger(ctx context.Context, s *step, c *Change, r *store.RepairRequest, ranges []store.Range) (storekit.Repaired, error) {
	rows, err := s.rowsOf(c)
	if err != nil {
		return storekit.Repaired{}, err
	}
	c.Ledger = c.Ledger.Clone()
	reopensEvents := len(ranges) > 0 && (r.Action == store.Replay || r.Action == store.Redrive) // both deliver again; Redrive only dead letters
	switch {
	case r.Action == store.OpenKeys:
		return openKeys(ctx, c.Ledger, rows, r.Keys, ranges, s.now)
	case r.Action == store.Wake && len(r.Keys) > 0:
		return wakeKeys(ctx, c.Ledger, rows, r.Keys, ranges)
	case r.Action == store.GiveUpInFlight:
		return giveUpInFlight(ctx, c.Ledger, rows, ranges, s.now)
	case reopensEvents && rows != nil: // rows is nil if the store does not support waiting rows
		// The size of a ledger is limited. If it is half full, this call only moves events into rows, and leaves all ranges to the next.
		moved, err := waiting.MakeRoom(ctx, c.Ledger, m.newRowStorage(s.reader, c.Partition, rows), s.config.settings.KeyOrdered, s.now.UnixMicro())
		if moved != nil || err != nil {
			return storekit.Repaired{Waiting: moved, Rest: ranges}, err
		}
	}
	// Replay, Redrive, Discard, RetryNow, GiveUp, and Wake without keys. Replay and Redrive reopen no event after c.Last, the end of the log.
	return storekit.RepairWithRows(ctx, c.Ledger, rows, r.Action, ranges, c.Last)
}

// giveUpInFlight makes dead letters of the unfinished events in the ranges, for [store.GiveUpInFlight]. An event with a valid lease becomes
// one only after its handler has stopped.
func giveUpInFlight(ctx context.Context, l *ledger.Ledger, source waiting.Source, ranges []store.Range, now time.Time) (storekit.Repaired, error) {
	repaired, err := storekit.RepairWithRows(ctx, l, source, store.GiveUp, ranges, l.Cursor()) // GiveUp ignores the last argument
	if err != nil {
		return storekit.Repaired{}, err
	}
	stopping, dead := l.GiveUpLeases(storekit.LedgerRanges(ranges), now.UnixMicro()) // stopping counts those with a valid lease
	repaired.Count += stopping
	for _, d := range dead {
		repaired.Count += d.To - d.From + 1
	}
	repaired.Dead = append(repaired.Dead, dead...)
	slices.SortFunc(repaired.Dead, func(a, b ledger.Dead) int { return cmp.Compare(a.From, b.From) })
	return repaired, nil
}

// wakeKeys is [storekit.RepairWithRows] for a [store.Wake] that names keys. It ends the wait of their events that the circuit breaker has deferred.
func wakeKeys(ctx context.Context, l *ledger.Ledger, source waiting.Source, keys []string, ranges []store.Range) (storekit.Repaired, error) {
	var woken int64
	w, remaining, err := waiting.EditLanes(ctx, l, source, listLanes(keys), storekit.LedgerRanges(ranges), func(part []ledger.Range) {
		woken = l.Wake(part)
	})
	repaired := storekit.Repaired{Count: woken, Waiting: w}
	for _, r := range remaining {
		repaired.Rest = append(repaired.Rest, store.Range(r))
	}
	return repaired, err
}

// openKeys ends the wait of lanes that a rate limit has postponed, for [store.OpenKeys]. Without keys, it pages through all lanes by their
// turn, the time at which a fetch may next serve them. To reuse the loop of repair.go, the range carries the position of the paging and selects
// no events: ranges[0].From is the turn at which this page starts, and Rest of the result has the turn for the next call.
func openKeys(ctx context.Context, l *ledger.Ledger, source waiting.Source, keys []string, ranges []store.Range, now time.Time) (storekit.Repaired, error) {
	if len(ranges) == 0 {
		return storekit.Repaired{}, nil
	}
	fromTurn := ranges[0].From
	w, opened, nextTurn, err := waiting.OpenLanes(ctx, l, source, listLanes(keys), fromTurn, now.UnixMicro())
	repaired := storekit.Repaired{Count: opened, Waiting: w}
	hasMorePages := nextTurn != 0
	if hasMorePages {
		repaired.Rest = []store.Range{{From: nextTurn, To: math.MaxInt64}}
	}
	return repaired, err
}

// listLanes returns the lanes of the keys, ascending. They must equal the stored lanes, which laneOf in package waiting
// makes of the same hash. Otherwise Wake and OpenKeys find nothing, and report no error.
func listLanes(keys []string) []int64 {
	lanes := make([]int64, len(keys))
	for i, key := range keys {
		lanes[i] = int64(storekit.HashKey(key))
	}
	slices.Sort(lanes)
	return slices.Compact(lanes)
}
