package waiting

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// When the circuit breaker of one key closes, a consumer wakes the delayed events of that key. They may be parked, in
// the lane that the hash of the key identifies.
//
// EditLanes loads the rows of the given lanes back into the ledger, lets the caller change the ledger, and parks what still waits.
// Edit does the same for all lanes, so it would also wake and rewrite the rows of other keys.
//
// EditLanes reads either by lane or by sequence. Both ways must change the same events, which TestEditLanes checks.

// EditLanes is like [Edit], but only for the rows of some lanes, whose IDs must be sorted. The edit function also
// sees the events of other keys that are in the ledger itself, because the ledger does not know their keys.
//
// The ranges are the sequences to change. One call may load only their first part, and passes that part to edit.
// Afterwards, store the ledger and w (the changes of the rows) atomically. If ranges remain, call EditLanes again
// with them.
//
// If the ranges begin at sequence 1 and all lanes are short, one call reads them by lane. Otherwise EditLanes goes
// through all rows by sequence, one page per call, and writes only those of the lanes.
func EditLanes(
	ctx context.Context, l *ledger.Ledger, source Source, lanes []int64, ranges []ledger.Range, edit func(part []ledger.Range),
) (w *Write, remaining []ledger.Range, err error) {
	c := newChangeWithoutClock(l, source)
	part, remaining, err := c.loadLanes(ctx, lanes, ranges)
	if err != nil {
		return nil, nil, err
	}
	edit(part)
	c.parkLoaded()
	w, err = c.commit(ctx)
	return w, remaining, err
}

// loadLanes loads the rows of the lanes for the first part of the ranges, and returns that part and the remaining ones.
func (c *change) loadLanes(ctx context.Context, lanes []int64, ranges []ledger.Range) (part, remaining []ledger.Range, err error) {
	// Only ranges that begin at sequence 1 try to read by lane. Others are usually the remainder of a call that has already found a lane too long.
	isFirstStep := len(ranges) > 0 && ranges[0].From <= 1
	if isFirstStep {
		isLoaded, err := c.loadShortLanes(ctx, lanes)
		if err != nil {
			return nil, nil, err
		}
		if isLoaded {
			return ranges, nil, nil
		}
	}
	return c.loadPage(ctx, ranges, func(r *Row) bool {
		_, isInLanes := slices.BinarySearch(lanes, r.Lane)
		return isInLanes
	})
}

// loadShortLanes loads all rows of the lanes. If a lane has too many for one step, it loads nothing and returns false.
func (c *change) loadShortLanes(ctx context.Context, lanes []int64) (isLoaded bool, err error) {
	// The lanes share a page, but each gets at least so many rows. Otherwise, among hundreds of lanes, one with a single row would count as long.
	// TestWakeOfManyKeysReadsOnlyTheirRows in package delivery needs it.
	const leastDepth = 8
	if !c.hasRows() || len(lanes) == 0 {
		return true, nil
	}
	depth := max(pageRows/len(lanes), leastDepth)
	rows, err := c.source.Lanes(ctx, c.summary.Set, lanes, depth)
	if err != nil {
		return false, err
	}
	counts := make(map[int64]int)
	for i := range rows {
		counts[rows[i].Lane]++
		if counts[rows[i].Lane] == depth { // the lane may have more rows than were read
			return false, nil
		}
	}
	c.loadStored(rows)
	return true, nil
}
