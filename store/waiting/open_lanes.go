package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file ends the wait of keys early, as when an operator resumes a key or raises a rate. A lane is closed if a
// fetch has postponed its turn until the end of the key's wait (all_lanes.go).
//
// Opening a lane gives it the turn that a new lane would get. It changes only the head's turn, and never when an event is due, so a retry
// still waits for its backoff. The case closedKeyWaits of package storetest checks opening, and TestOpenLanesGoesThroughAllPages the pages.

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
		heads, err = source.Heads(ctx, c.summary.Set, max(from, now+1), pageRows) // the turn of a closed lane is in the future
	} else {
		heads, err = source.Lanes(ctx, c.summary.Set, ids, 1)
	}
	if err != nil {
		return nil, 0, 0, err
	}
	for _, head := range heads {
		if head.isClosed(now) {
			closed := c.meetLane(head.Lane) // c keeps a working copy of the lane, from which commit computes w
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

// findNextPage returns the turn at which to go on after a full page of heads.
func findNextPage(heads []Row, opened int64) int64 {
	lastTurn := heads[len(heads)-1].Turn
	if opened == 0 { // nothing has changed, so a read from the same turn could return the same page
		return lastTurn + 1
	}
	return lastTurn // unread lanes may have this turn, too, and the opened ones no longer do
}
