package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// Finish is [ledger.Ledger.Finish] for a ledger that may have rows. Unlike [Edit], it reads all rows of the ranges,
// because callers store the result in one atomic write, as for an erasure. After an error, the ledger may be half
// changed, so discard it.
func Finish(ctx context.Context, l *ledger.Ledger, source Source, ranges []ledger.Range) (w *Write, changed bool, err error) {
	if l.Rows().Count == 0 {
		return nil, l.Finish(ranges), nil
	}
	c := newChangeWithoutClock(l, source)
	for remaining := ranges; len(remaining) > 0; {
		if _, remaining, err = c.loadPage(ctx, remaining, anyRow); err != nil {
			return nil, false, err
		}
	}
	changed = l.Finish(ranges)
	c.parkLoaded()
	w, err = c.commit(ctx)
	return w, changed, err
}
