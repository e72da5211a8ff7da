package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// A repair (store.RepairRequest) has to affect parked events too, but the ledger's methods can't see them. Edit
// therefore loads the relevant rows into the ledger, runs the repair, and parks whatever is still waiting. The caller
// stores the resulting Write together with the ledger.
//
// For example, suppose that an operator retries the events 1..5000, each of which has its own row. Edit loads the first
// 1,000 rows, lets the ledger make them due, and returns 1001..5000 for the next call.
//
// To add a repair, write it as a ledger method and call that from Edit's callback. It needs no code for rows, but must
// stay within the ranges that the callback receives, because other rows aren't loaded. TestWaitingRowsAgreeWithAModel
// in package delivery checks repairs.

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
	w, err = c.commit(ctx)
	return w, remaining, err
}
