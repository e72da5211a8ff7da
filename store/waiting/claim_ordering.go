package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// A group may change its ordering while some of its events are parked. This file has the two kinds of fetch that such a
// change makes necessary:
//
//   - With order per key, a lane is sorted by sequence, and otherwise by due time. After a change between the two, fetches first sort
//     all rows again, a page at a time. The ledger's summary of the rows keeps the position, so any process can go on.
//   - With OrderingPartition (the whole partition is handled in order), lanes do not matter. Fetches load the rows by sequence
//     until none is left, and park nothing.
//
// No event may be leased from a lane that is sorted in the wrong way, or it could overtake an earlier event of its key.
// TestWaitingRowsAgreeWithAModel in package delivery changes the ordering at random.

// sortPage gives the next page of rows their new rank, which is the sort key in a lane. It leases nothing.
func (f *fetch) sortPage(ctx context.Context) (claimed ledger.Claimed, w *Write, err error) {
	rows, err := f.source.Rows(ctx, f.summary.Set, f.summary.Unranked, pageRows)
	if err != nil {
		return claimed, nil, err
	}
	f.loadStored(rows) // takes them out of their lanes, and parkRows puts them back
	for i := range rows {
		rows[i].Rank = f.findRank(&rows[i])
	}
	f.parkRows(rows)
	f.noteSorted(rows)
	askToFetchAgain(&claimed, int64(len(rows)))
	w, err = f.commit(ctx)
	return claimed, w, err
}

// claimInOrder is the fetch of a group with OrderingPartition. Even without a change of ordering, such a group can have rows:
// [MakeRoom] parks events before a replay.
func (f *fetch) claimInOrder(ctx context.Context, claim ledger.Claim) (claimed ledger.Claimed, w *Write, err error) {
	if f.hasRows() && !f.isPartitionBlocked() {
		if err := f.loadLowestRows(ctx, int64(claim.Max)); err != nil {
			return claimed, nil, err
		}
	}
	// commit stores nothing: it updates the summary. It comes first, because the ledger's claim (which leases events) stops at the summary's lowest row.
	w, err = f.commit(ctx)
	if err != nil {
		return claimed, nil, err
	}
	return f.ledger.Claim(claim), w, nil
}

// isPartitionBlocked reports whether a batch is in flight, or the first event of the partition is not due.
func (f *fetch) isPartitionBlocked() bool {
	return f.ledger.Count(f.now).InFlight > 0 || f.ledger.Held() > f.now
}

// loadLowestRows loads enough rows for a claim of so many events. Earlier events that are in the ledger already count towards them.
func (f *fetch) loadLowestRows(ctx context.Context, wanted int64) error {
	beforeRows := []ledger.Range{{From: 1, To: f.summary.Floor}}
	for _, run := range parkableIn(f.ledger, beforeRows) { // ranges of events that are neither leased nor possible poison messages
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
