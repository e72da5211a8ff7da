package waiting

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file loads the rows of some ranges of sequences, a page at a time, from all lanes.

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
