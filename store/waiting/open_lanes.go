package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// When a key has to wait, a fetch closes its lane (queue of rows) by postponing the lane's turn, the time at which it
// is next served (all_lanes.go). This file reopens lanes early, for example when an operator resumes a key or raises a
// rate limit.
//
// A reopened lane gets the same turn as a new lane. Its events' due times don't change, so a retry still waits out its
// backoff. See storetest's closedKeyWaits, and TestOpenLanesGoesThroughAllPages for the paging.

// OpenLanes reopens lanes that were closed by [Turns].Closed, and returns the number opened. The source reads the
// rows that belong to the ledger l. Store the returned write together with l.
//
// The ids select lanes by key hash. If there are none, OpenLanes reads one page of the lanes whose turn is at or
// after from. If next is not 0, store the result and call it again with next as from.
func OpenLanes(ctx context.Context, l *ledger.Ledger, source Source, ids []int64, from, now int64) (w *Write, opened, next int64, err error) {
	c := newChange(l, source, now)
	if !c.hasRows() {
		return nil, 0, 0, nil
	}
	opensAll := len(ids) == 0
	var heads []Row
	if opensAll {
		// A closed lane's turn is always in the future.
		heads, err = source.Heads(ctx, c.summary.Set, max(from, now+1), pageRows)
	} else {
		heads, err = source.Lanes(ctx, c.summary.Set, ids, 1)
	}
	if err != nil {
		return nil, 0, 0, err
	}
	for _, head := range heads {
		if head.isClosed(now) {
			closed := c.trackLane(head.Lane)
			c.addStored(closed, head)
			closed.reopen()
			opened++
		}
	}
	if opensAll && len(heads) == pageRows {
		next = findNextPage(heads, opened)
	}
	w, err = c.commit(ctx)
	return w, opened, next, err
}

// findNextPage returns the turn at which to continue after a full page of heads.
func findNextPage(heads []Row, opened int64) int64 {
	lastTurn := heads[len(heads)-1].Turn
	if opened == 0 { // nothing changed, so reading from lastTurn could return the same page forever
		return lastTurn + 1
	}
	// More lanes may have lastTurn, so read from there again. The lanes just reopened have a new turn, so the next page
	// still makes progress.
	return lastTurn
}
