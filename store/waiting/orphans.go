package waiting

import (
	"context"
	"math"
	"sync/atomic"

	"github.com/rheo-go/rheo/store/ledger"
)

// Sets is a table with the rows of many ledgers.
type Sets interface {
	// NextSet returns the lowest set above after that has rows, or 0. It also returns the ledger for which they were written, or nothing if
	// that is gone. It must not read the ledger before the row.
	NextSet(ctx context.Context, after int64) (set int64, encoded []byte, err error)
	// RemoveRows removes a small number of rows of a set.
	RemoveRows(ctx context.Context, set int64) error
}

// Orphans removes the rows that no ledger names. The zero value is ready for concurrent use.
type Orphans struct {
	after atomic.Int64 // where RemoveSome goes on
}

// RemoveAll removes all orphans. Call it after a seek or a deletion.
func (*Orphans) RemoveAll(ctx context.Context, sets Sets) error {
	_, err := removeOrphans(ctx, sets, 0, math.MaxInt)
	return err
}

// RemoveSome takes a few steps, and the next call goes on from there. It finds what an interrupted RemoveAll has left.
func (o *Orphans) RemoveSome(ctx context.Context, sets Sets) error {
	const steps = 20
	after, err := removeOrphans(ctx, sets, o.after.Load(), steps)
	o.after.Store(after)
	return err
}

// removeOrphans returns the last set that it has passed, or 0 at the end of the table.
func removeOrphans(ctx context.Context, sets Sets, after int64, steps int) (int64, error) {
	for range steps {
		set, encoded, err := sets.NextSet(ctx, after)
		if err != nil || set == 0 {
			return 0, err
		}
		// A ledger that is damaged, or of a newer release, may name the set.
		if l := ledger.New(0); len(encoded) > 0 && (l.UnmarshalBinary(encoded) != nil || l.Rows().Set == set) {
			after = set
		} else if err := sets.RemoveRows(ctx, set); err != nil {
			return after, err
		}
	}
	return after, nil
}
