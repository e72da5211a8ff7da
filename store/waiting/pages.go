package waiting

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

func anyRow(*Row) bool { return true }

// loadPage reads one page of rows, from any lane, at the start of the ranges, and loads the selected rows into the
// ledger. It returns the part of the ranges that the page covered, and the remainder.
func (c *change) loadPage(ctx context.Context, ranges []ledger.Range, isSelected func(*Row) bool) (part, remaining []ledger.Range, err error) {
	withRows := ranges[findFirstRange(ranges, c.summary.Floor):] // skip the ranges that end before the lowest row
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

// choosePageSize returns how many rows to read for the ranges, so that a small repair doesn't read a full page.
func choosePageSize(ranges []ledger.Range) int {
	// The read also returns the rows that lie between the ranges, so we have to guess how many there are. Guessing too
	// low only costs the caller another step; see TestRepairOfScatteredEventsTakesFewCalls in package delivery.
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

// countMostRows returns the most rows that a range can cover (one per event), capped at a page. It avoids overflow if
// the range ends at math.MaxInt64.
func countMostRows(r ledger.Range) int { return int(min(r.To-r.From, pageRows-1)) + 1 }
