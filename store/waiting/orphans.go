package waiting

import (
	"context"
	"math"
	"sync/atomic"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file is the garbage collector for waiting rows.
//
// A seek or the deletion of a group must not wait until a million rows are removed. It only replaces or removes the ledger, which leaves
// the rows as orphans. This file goes through the sets of the table, and removes those that their ledger no longer names, 1,000 rows at a time.
//
// Removing a set that a ledger names would lose events. So in doubt, keep the rows. TestOrphansAreRemovedInSteps checks that.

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
	after atomic.Int64 // where RemoveSome goes on
}

// RemoveAll removes all orphans. Call it after a seek or a deletion.
func (*Orphans) RemoveAll(ctx context.Context, sets Sets) error {
	_, err := removeOrphans(ctx, sets, beforeAllSets, math.MaxInt)
	return err
}

// RemoveSome does a small amount of cleanup, continuing where the previous call stopped. It eventually finds
// whatever an interrupted RemoveAll left behind.
func (o *Orphans) RemoveSome(ctx context.Context, sets Sets) error {
	const steps = 20 // so that a trim returns soon; see TestOrphansAreRemovedInSteps
	after, err := removeOrphans(ctx, sets, o.after.Load(), steps)
	o.after.Store(after)
	return err
}

// beforeAllSets is where a pass through the table begins. NextSet also returns it if no set is left.
const beforeAllSets = 0

// removeOrphans goes through the sets above after. A step looks at one set, or removes one page of rows. It returns where the next call goes on.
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
				return after, err // the next call meets this set again
			}
			used = pages
		}
		steps -= used
		after = set
	}
	return after, nil
}

// isOrphan reports whether the ledger for which a set was written is gone, or names another set.
func isOrphan(set int64, encodedLedger []byte) bool {
	if len(encodedLedger) == 0 {
		return true
	}
	var l ledger.Ledger
	isReadable := l.UnmarshalBinary(encodedLedger) == nil // if not, it is damaged or of a newer release, and may still name the set
	return isReadable && l.Rows().Set != set
}

// removeSet removes up to maxPages pages of a set's rows. Each page begins where the last one has ended, because a database
// keeps deleted rows in its index for a while, and would step over all of them; see TestRemovalDoesNotStepOverDeletedRows.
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
