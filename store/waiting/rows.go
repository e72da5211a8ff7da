// Package waiting keeps the events that wait for a time, or behind their key, in rows beside the ledger. So their number costs other events
// nothing. This package has the rules. A store has only the rows: it implements [Source], and stores each [Write] together with its ledger.
//
// The rows of one key are a lane, and lanes take turns. A fetch loads rows into the ledger, claims there, and parks what waits.
//
//   - An open event is in the ledger or in one row, never in both. Only the ledger has leases and strikes.
//   - Rows change only together with their ledger. So rows may be read without a lock: if the ledger still has its version when it
//     is written, they were current.
//   - The ledger sums up its rows in [ledger.Rows], so its frontier, count and due time include them.
//
// A ledger names its rows by a random number, the set. Rows of a set that no ledger names are orphans, for example after a seek or the deletion
// of a group. Nobody reads them, and no ledger will name them again. The store removes them, many in small steps.
package waiting

import (
	"cmp"
	"context"
)

// Row has neighbouring events of one lane that wait in the same state. A store keeps all fields as they are, and never changes a row.
// No number is negative. The rows of a set do not overlap, so To identifies a row in its set.
type Row struct {
	// ID is random, and never used again. A store that does not need it may leave it out, and return 0.
	ID       int64
	From, To int64 // both included
	Lane     int64 // a hash of the key, or 0 if the events have none
	Rank     int64 // the rows of a lane are sorted by Rank and To
	Turn     int64 // when the lane may be served; 0 unless this is its first row, the head
	Due      int64 // in microseconds; 0 is at once
	Attempt  int   // how many attempts have failed
	Reason   string
}

func (r *Row) len() int64 { return r.To - r.From + 1 }

func compareInLane(a, b Row) int { return cmp.Or(cmp.Compare(a.Rank, b.Rank), cmp.Compare(a.To, b.To)) }

func compareTurns(a, b Row) int { return cmp.Or(cmp.Compare(a.Turn, b.Turn), cmp.Compare(a.To, b.To)) }

// Source reads the rows of one ledger. Each method needs an index, so that its work does not grow with the number of rows. It returns fewer
// rows than the limit only if there are no more, and sees all writes up to that of the ledger that the caller has. The caller may keep and
// change the slices.
type Source interface {
	// Rows returns the first rows with To >= from, sorted by To.
	Rows(ctx context.Context, set, from int64, limit int) ([]Row, error)
	// Heads returns the first rows with Turn >= from, sorted by Turn and To. From is at least 1.
	Heads(ctx context.Context, set, from int64, limit int) ([]Row, error)
	// Lanes returns the first rows of each lane by Rank and To, up to limit for each. The result may have any order. The lanes are
	// ascending, and may be many thousands.
	Lanes(ctx context.Context, set int64, lanes []int64, limit int) ([]Row, error)
}

// Write changes the rows of a set. Store it together with the ledger, or not at all. Remove comes first: a row of Add may have the same To
// as one of Remove. Each list may be empty, or have many thousands of rows.
type Write struct {
	Set         int64 // positive
	Remove, Add []Row
}
