package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// The ledger's methods do not see parked events. The ledger keeps only a summary, such as the ID of the rows (Set) and
// their lowest sequence (Floor). This file is for repairs (store.RepairRequest), which must see both the ledger and
// the rows. A repair loads the rows in question back into the ledger, calls the ledger, and parks what still waits. It
// returns the changes of the rows as a Write, which the caller stores together with the ledger.
//
// For example, an operator retries the events 1..5000 now, and each of them has a row. Edit loads the first 1,000 rows,
// lets the ledger end their wait, and returns 1001..5000 as remaining for the next call.
//
// To add a repair, write it as a method of the ledger, and pass that to Edit. It needs no code for rows, but it must keep to the
// part that Edit gives it: the rows of other events are not loaded. TestWaitingRowsAgreeWithAModel in package delivery checks repairs.

// Edit applies a change to both a ledger and its rows. The ranges must be ascending and disjoint. If they cover
// many rows, edit receives only their first part; store the result and call Edit again with the remaining ranges.
// Discard the ledger after an error, because it may be partly modified.
func Edit(
	ctx context.Context, l *ledger.Ledger, source Source, ranges []ledger.Range, edit func(part []ledger.Range),
) (w *Write, remaining []ledger.Range, err error) {
	c := newChangeWithoutClock(l, source)
	part, remaining, err := c.loadPage(ctx, ranges, anyRow)
	if err != nil {
		return nil, nil, err
	}
	edit(part)
	c.parkLoaded()
	w, err = c.commit(ctx) // updates the summary, and stores nothing
	return w, remaining, err
}
