package waiting

import (
	"context"
	"math"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file finds a group's open (reached but unfinished) events, which may be either in the ledger or parked in rows.
// Retention checks this before it removes an event, so overlooking an open event would lose it.

// OpenIn is like [ledger.Ledger.OpenIn], for a ledger that may have rows. The result is valid only if the rows do
// not change during the call, so either lock the ledger or check afterwards that its [ledger.Rows].Stamp is
// unchanged.
func OpenIn(ctx context.Context, l *ledger.Ledger, source Source, first, last int64) ([]int64, error) {
	open := slices.Collect(l.OpenIn(first, last))
	summary := l.Rows()
	if summary.Count == 0 {
		return open, nil
	}
	from := max(first, summary.Floor)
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
