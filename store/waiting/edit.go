package waiting

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// The ledger's methods do not see parked events. The ledger keeps only a summary, such as the ID of the rows (Set) and
// their lowest sequence (Floor). This file is for repairs: changes by an operator, which must see both the ledger and
// the rows. A repair loads the rows in question back into the ledger, calls the ledger, and parks what still waits. It
// returns the changes of the rows as a Write, which the caller stores together with the ledger.
//
// For example, an operator retries the events 1..5000 now, and each of them has a row. Edit loads the first 1,000 rows,
// lets the ledger end their wait, and returns 1001..5000 as remaining for the next call.
//
// To add a repair, write it as a method of the ledger, and pass that to Edit. It needs no code for rows, but it must keep to the
// part that Edit gives it: the rows of other events are not loaded. TestWaitingRowsAgreeWithAModel in package delivery checks repairs.

// Edit applies a change of the ledger to its rows, too. If the ranges have many rows, edit gets only their first part: store the result, and go on
// with the remaining ones. The ranges are ascending and do not overlap. After an error, the ledger may be half changed, so discard it.
func Edit(
	ctx context.Context, l *ledger.Ledger, source Source, ranges []ledger.Range, edit func(part []ledger.Range),
) (w *Write, remaining []ledger.Range, err error) {
	c := newRepair(l, source)
	part, remaining, err := c.loadPage(ctx, ranges, anyRow)
	if err != nil {
		return nil, nil, err
	}
	edit(part)
	c.parkLoaded()
	w, err = c.commit(ctx) // updates the summary, and stores nothing
	return w, remaining, err
}

// Finish is [ledger.Ledger.Finish] for a ledger that may have rows. It reads all rows of the ranges. After an error, the
// ledger may be half changed, so discard it.
func Finish(ctx context.Context, l *ledger.Ledger, source Source, ranges []ledger.Range) (w *Write, changed bool, err error) {
	if l.Rows().Count == 0 {
		return nil, l.Finish(ranges), nil
	}
	c := newRepair(l, source)
	for remaining := ranges; len(remaining) > 0; {
		if _, remaining, err = c.loadPage(ctx, remaining, anyRow); err != nil {
			return nil, false, err
		}
	}
	changed = l.Finish(ranges)
	c.parkLoaded()
	w, err = c.commit(ctx)
	return w, changed, err
}

// newRepair begins a change that leases nothing, and so needs no clock. It acts at the time 0, so a lane that it makes
// due is served first.
func newRepair(l *ledger.Ledger, source Source) *change { return newChange(l, source, 0) }

func anyRow(*Row) bool { return true }

// loadPage reads one page of rows from the beginning of the ranges, and loads the selected ones into the ledger. Part has the
// sequences that the page covers, and remaining the others.
func (c *change) loadPage(ctx context.Context, ranges []ledger.Range, isSelected func(*Row) bool) (part, remaining []ledger.Range, err error) {
	withRows := ranges[findFirstRange(ranges, c.summary.Floor):] // the earlier ranges end before the lowest row
	if !c.hasRows() || len(withRows) == 0 {
		return ranges, nil, nil
	}
	limit := choosePageSize(withRows)
	rows, err := c.source.Rows(ctx, c.summary.Set, max(withRows[0].From, c.summary.Floor), limit)
	if err != nil {
		return nil, nil, err
	}
	part = ranges
	if len(rows) == limit { // more rows may follow
		part, remaining = splitRanges(ranges, rows[limit-1].To)
	}
	rows = slices.DeleteFunc(rows, func(r Row) bool { return !r.overlapsRanges(part) || !isSelected(&r) })
	c.loadStored(rows)
	return part, remaining, nil
}

// choosePageSize returns how many rows to read for the ranges, so that a small repair needs no full page.
func choosePageSize(ranges []ledger.Range) int {
	// The read also returns the rows between the ranges. Their number is a guess: if it is too low, the caller needs another step.
	// TestRepairOfScatteredEventsTakesFewCalls in package delivery needs it.
	const rowsPerScatteredEvent = 16
	size := 0
	for _, r := range ranges {
		size = min(size+countMostRows(r), pageRows)
	}
	if len(ranges) > 1 {
		size = min(rowsPerScatteredEvent*size, pageRows)
	}
	return size
}

// countMostRows returns how many rows a range can have, one for each event, but at most a page. The range may end at math.MaxInt64.
func countMostRows(r ledger.Range) int { return int(min(r.To-r.From, pageRows-1)) + 1 }
