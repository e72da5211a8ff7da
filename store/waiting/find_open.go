package waiting

import (
	"context"
	"math"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file tells which events of a partition a group has reached and not finished: which are open. Retention, for
// example, asks that before it removes an event. The ledger cannot answer alone, because events that wait are moved
// into rows of the store.
//
// Nothing here writes. An open event that is left out may be removed, and is then lost. So both the ledger and the rows must be asked.

// OpenIn is like [ledger.Ledger.OpenIn], for a ledger that may have rows. The result is valid only if the rows do
// not change during the call, so either lock the ledger or check afterwards that its [ledger.Rows].Stamp is
// unchanged.
func OpenIn(ctx context.Context, l *ledger.Ledger, source Source, first, last int64) ([]int64, error) {
	open := slices.Collect(l.OpenIn(first, last))
	summary := l.Rows()
	if summary.Count == 0 {
		return open, nil
	}
	from := max(first, summary.Floor) // no row has a lower sequence
	for from <= last {
		limit := countMostRows(ledger.Range{From: from, To: last})
		rows, err := source.Rows(ctx, summary.Set, from, limit)
		if err != nil {
			return nil, err
		}
		for _, r := range rows {
			for sequence := max(r.From, from); sequence <= min(r.To, last); sequence++ {
				open = append(open, sequence)
			}
		}
		isLastPage := len(rows) < limit || rows[limit-1].To == math.MaxInt64
		if isLastPage {
			break
		}
		from = rows[limit-1].To + 1
	}
	slices.Sort(open)
	return open, nil
}

// IsOpen is like [OpenIn], for a single event.
func IsOpen(ctx context.Context, l *ledger.Ledger, source Source, sequence int64) (bool, error) {
	if l.IsOpen(sequence) {
		return true, nil
	}
	if l.Rows().Count == 0 {
		return false, nil
	}
	open, err := OpenIn(ctx, l, source, sequence, sequence)
	return len(open) > 0, err
}
