package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// Finish is like [ledger.Ledger.Finish], for a ledger that may have rows. Unlike [Edit], it reads every row in the
// ranges, so that callers such as an erasure can store the result in one atomic write. Discard the ledger after an
// error, because it may be partly modified.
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
