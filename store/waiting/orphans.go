package waiting

import (
	"context"
	"math"
	"sync/atomic"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file is the garbage collector for waiting rows. Seeking or deleting a group can't wait for a million rows to be
// removed, so it only replaces or removes the ledger, leaving the rows as orphans. A ledger's rows share a set ID, and
// the collector removes, 1,000 rows at a time, every set that its ledger no longer refers to.
//
// Removing a set that is still in use would lose events, so when in doubt, keep the rows. TestOrphansAreRemovedInSteps
// checks this.

// Sets is a table with the rows of many ledgers.
type Sets interface {
	// NextSet returns the lowest set number greater than after that has rows, or 0 if there is none. It also
	// returns the encoded ledger that the rows were written for, or nothing if that is gone. It must not read the
	// ledger before the row, because an older ledger might not refer to a new set yet, making that set look
	// orphaned.
	NextSet(ctx context.Context, after int64) (set int64, encoded []byte, err error)
	// Rows works like [Source.Rows].
	Rows(ctx context.Context, set, from int64, limit int) ([]Row, error)
	// RemoveRows removes the rows of a set whose last sequence, [Row].To, is between from and to, inclusive. Each
	// call covers only a few rows.
	RemoveRows(ctx context.Context, set, from, to int64) error
}

// Orphans removes rows that no ledger refers to. The zero value is ready to use, and it is safe for concurrent use.
type Orphans struct {
	after atomic.Int64 // where the next RemoveSome continues
}

// RemoveAll removes all orphans. Call it after a seek or a deletion.
func (*Orphans) RemoveAll(ctx context.Context, sets Sets) error {
	_, err := removeOrphans(ctx, sets, beforeAllSets, math.MaxInt)
	return err
}

// RemoveSome does a small amount of cleanup, continuing where the previous call stopped. It eventually finds
// whatever an interrupted RemoveAll left behind.
func (o *Orphans) RemoveSome(ctx context.Context, sets Sets) error {
	const steps = 20 // keeps each trim short; see TestOrphansAreRemovedInSteps
	after, err := removeOrphans(ctx, sets, o.after.Load(), steps)
	o.after.Store(after)
	return err
}

// beforeAllSets is where a scan of the table starts. NextSet also returns it when no sets are left.
const beforeAllSets = 0

// removeOrphans scans the sets above after, and returns where the next call should continue. Checking a set or removing
// a page of rows counts as one step.
func removeOrphans(ctx context.Context, sets Sets, after int64, steps int) (next int64, err error) {
	for steps > 0 {
		set, encodedLedger, err := sets.NextSet(ctx, after)
		if err != nil || set == beforeAllSets {
			return beforeAllSets, err
		}
		used := 1
		if isOrphan(set, encodedLedger) {
			pages, isGone, err := removeSet(ctx, sets, set, steps)
			if err != nil || !isGone {
				return after, err // the next call resumes with this set
			}
			used = pages
		}
		steps -= used
		after = set
	}
	return after, nil
}

// isOrphan reports whether the set's ledger is gone or now refers to a different set.
func isOrphan(set int64, encodedLedger []byte) bool {
	if len(encodedLedger) == 0 {
		return true
	}
	var l ledger.Ledger
	isReadable := l.UnmarshalBinary(encodedLedger) == nil // a damaged or newer ledger may still use the set
	return isReadable && l.Rows().Set != set
}

// removeSet removes up to maxPages pages of a set's rows. Each page starts where the previous page ended, because
// databases keep deleted rows in their indexes for a while, and reading from the start would scan them all again; see
// TestRemovalDoesNotStepOverDeletedRows.
func removeSet(ctx context.Context, sets Sets, set int64, maxPages int) (pages int, isGone bool, err error) {
	from := int64(0)
	for pages < maxPages {
		pages++
		rows, err := sets.Rows(ctx, set, from, pageRows)
		if err != nil {
			return pages, false, err
		}
		if len(rows) == 0 {
			return pages, true, nil
		}
		to := rows[len(rows)-1].To
		if err := sets.RemoveRows(ctx, set, from, to); err != nil {
			return pages, false, err
		}
		if len(rows) < pageRows {
			return pages, true, nil
		}
		from = to + 1
	}
	return pages, false, nil
}
