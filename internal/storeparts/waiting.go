package storeparts

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// These functions are for stores that park waiting events in rows outside the ledger; see package waiting.

// NeedsRows reports whether a store with waiting rows must call [Fetch.ApplyWithRows] instead of [Fetch.Apply].
func (f *Fetch) NeedsRows(l *ledger.Ledger) bool {
	return f.takesTurns() || waiting.IsNeeded(l, f.group.Ordered, f.group.NeedsKeys())
}

// ApplyWithRows is like [Fetch.Apply], for a ledger that may have waiting rows. If the returned write is not nil,
// store it together with the ledger. Discard the ledger after an error, because it may be partly modified.
func (f *Fetch) ApplyWithRows(ctx context.Context, l *ledger.Ledger, log PartitionLog, s waiting.Storage) (ledger.Claimed, *waiting.Write, error) {
	s.Turns = f.describeTurns()
	claimed, w, err := waiting.Claim(ctx, l, f.newClaimRequest(log), s)
	f.noteApplied(&claimed)
	return claimed, w, err
}

// RepairWithRows is like [Repair], for a ledger that may have waiting rows. Discard the ledger after an error,
// because it may be partly modified.
func RepairWithRows(
	ctx context.Context, l *ledger.Ledger, source waiting.Source, action store.RepairAction, ranges []store.Range, last int64,
) (repaired Repaired, err error) {
	if l.Rows().Count == 0 || ConcernsDeadLetters(action) {
		return Repair(l, action, ranges, last)
	}
	var done []store.Range
	w, rest, readErr := waiting.Edit(ctx, l, source, LedgerRanges(ranges), func(part []ledger.Range) {
		done = storeRanges(part)
		if action == store.Replay {
			// Finish the events so that Edit does not park them again. The call to Repair below reopens them, as a few
			// compact runs.
			l.Finish(part)
		} else {
			repaired, err = Repair(l, action, done, last)
		}
	})
	if readErr == nil && action == store.Replay {
		repaired, err = Repair(l, action, done, last)
	}
	repaired.Waiting = w
	repaired.Rest = storeRanges(rest)
	return repaired, cmp.Or(readErr, err)
}

// PendingWithRows is like [PendingEvents], for a ledger that may have waiting rows.
func PendingWithRows(
	ctx context.Context, page []store.PendingEvent, r store.PendingRequest, partition int, l *ledger.Ledger, source waiting.Source, now time.Time,
) ([]store.PendingEvent, error) {
	sum := l.Rows()
	room := r.Limit - len(page)
	page = PendingEvents(page, r, partition, l, now)
	if sum.Count == 0 || room == 0 || partition < r.AfterPartition {
		return page, nil
	}
	from := sum.Floor
	if partition == r.AfterPartition {
		from = max(from, r.AfterSequence+1)
	}
	rows, err := source.Rows(ctx, sum.Set, from, room)
	runs := make([]ledger.Run, len(rows))
	for i := range rows {
		runs[i] = rows[i].Run()
	}
	parked := ledger.New(l.Cursor())
	parked.Load(runs)
	return MergePending(page, PendingEvents(nil, r, partition, parked, now), r.Limit), err
}

// MergePending merges two pages and returns the first limit events. If an event appears in both, the entry from a wins.
func MergePending(a, b []store.PendingEvent, limit int) []store.PendingEvent {
	compare := func(x, y store.PendingEvent) int {
		return cmp.Or(x.Partition-y.Partition, cmp.Compare(x.Sequence, y.Sequence))
	}
	a = append(a, b...)
	slices.SortStableFunc(a, compare)
	a = slices.CompactFunc(a, func(x, y store.PendingEvent) bool { return compare(x, y) == 0 })
	return a[:min(len(a), limit)]
}
