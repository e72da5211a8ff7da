package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// A group may change its ordering while some of its events are parked, which requires two special kinds of fetch:
//
//   - A lane (one key's queue of rows) is sorted by sequence under order per key, and by due time otherwise. After a
//     switch between the two, fetches first re-sort all rows, one page at a time. The progress is stored in the ledger,
//     so any process can continue.
//   - With OrderingPartition, lanes don't matter. Fetches load the rows in sequence order until they are used up, and
//     park nothing.
//
// Never lease from a lane that is still sorted the old way, because an event could overtake an earlier one with the
// same key. TestWaitingRowsAgreeWithAModel in package delivery changes the ordering at random.

// sortPage recalculates the sort key (Rank) for the next page of rows. It leases nothing.
func (f *fetch) sortPage(ctx context.Context) (claimed ledger.Claimed, w *Write, err error) {
	rows, err := f.source.Rows(ctx, f.summary.Set, f.summary.Unranked, pageRows)
	if err != nil {
		return claimed, nil, err
	}
	f.loadStored(rows) // take the rows out of their lanes; parkRows puts them back
	for i := range rows {
		rows[i].Rank = f.findRank(&rows[i])
	}
	f.parkRows(rows)
	f.noteSorted(rows)
	askToFetchAgain(&claimed, int64(len(rows)))
	w, err = f.commit(ctx)
	return claimed, w, err
}

// claimInOrder is the fetch for OrderingPartition. Such a group can have rows even if its ordering never changed,
// because [MakeRoom] parks events before a replay.
func (f *fetch) claimInOrder(ctx context.Context, claim ledger.Claim) (claimed ledger.Claimed, w *Write, err error) {
	if f.hasRows() && !f.isPartitionBlocked() {
		if err := f.loadLowestRows(ctx, int64(claim.Max)); err != nil {
			return claimed, nil, err
		}
	}
	// Update the summary before claiming, because an ordered claim stops at the first event that the summary says is
	// still parked.
	w, err = f.commit(ctx)
	if err != nil {
		return claimed, nil, err
	}
	return f.ledger.Claim(claim), w, nil
}

// isPartitionBlocked reports whether a batch is in flight or the partition's first open event isn't due yet.
func (f *fetch) isPartitionBlocked() bool {
	return f.ledger.Count(f.now).InFlight > 0 || f.ledger.Held() > f.now
}

// loadLowestRows loads enough rows for a claim of wanted events, taking into account the earlier events that are
// already in the ledger.
func (f *fetch) loadLowestRows(ctx context.Context, wanted int64) error {
	beforeRows := []ledger.Range{{From: 1, To: f.summary.Floor}}
	for _, run := range parkableIn(f.ledger, beforeRows) {
		wanted -= countEvents(run)
	}
	if wanted <= 0 {
		return nil
	}
	rows, err := f.source.Rows(ctx, f.summary.Set, f.summary.Floor, int(wanted))
	if err != nil {
		return err
	}
	f.loadStored(rows)
	return nil
}
