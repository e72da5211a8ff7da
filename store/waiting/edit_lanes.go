package waiting

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// When one key's circuit breaker closes, a consumer wakes that key's deferred events, which may be parked. Using Edit
// for this would also wake and rewrite the rows of other keys, so EditLanes loads only the given keys' lanes (queues of
// rows).
//
// EditLanes reads either by lane or by sequence. Both paths must change the same events, which TestEditLanes checks.

// EditLanes is like [Edit], but loads only the rows of the given lanes, whose IDs must be sorted. The edit function
// also sees other keys' events if they are in the ledger itself, because the ledger does not know their keys.
//
// A call may load only the first part of the ranges, which it passes to edit. Afterwards, store the ledger and w
// atomically, and call EditLanes again with any remaining ranges.
//
// If the ranges start at sequence 1 and all the lanes are short, a single call reads them by lane. Otherwise EditLanes
// scans all rows in sequence order, one page per call, and rewrites only those in the given lanes.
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

// loadLanes loads the lanes' rows for the first part of the ranges, and returns that part and the remainder.
func (c *change) loadLanes(ctx context.Context, lanes []int64, ranges []ledger.Range) (part, remaining []ledger.Range, err error) {
	// Try reading by lane only if the ranges start at sequence 1. Other ranges are usually left over from a call that
	// already found the lanes too long.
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

// loadShortLanes loads every row of the given lanes. If any lane is too long for one read, it loads nothing and returns
// false.
func (c *change) loadShortLanes(ctx context.Context, lanes []int64) (isLoaded bool, err error) {
	// The lanes share one page, but each gets at least leastDepth rows. Otherwise, with hundreds of lanes, even a
	// single row would make a lane count as too long; see TestWakeOfManyKeysReadsOnlyTheirRows in package delivery.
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
		if counts[rows[i].Lane] == depth { // the lane may have more rows than we read
			return false, nil
		}
	}
	c.loadStored(rows)
	return true, nil
}
