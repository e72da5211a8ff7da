package storekit

import (
	"context"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// When the handler works again for a key, the consumer ends the delays that it has given to the events of that key.
// Waiting rows are indexed by key, so this need not read the rows of the keys that still fail.

// WakeKeys is [RepairWithRows] for a [store.Wake] that names keys. After an error, the ledger is of no use.
func WakeKeys(ctx context.Context, l *ledger.Ledger, source waiting.Source, keys []string, ranges []store.Range) (Repaired, error) {
	var woken int64
	w, rest, err := waiting.EditLanes(ctx, l, source, listLanes(keys), LedgerRanges(ranges), func(part []ledger.Range) {
		woken = l.Wake(part)
	})
	return Repaired{Count: woken, Waiting: w, Rest: storeRanges(rest)}, err
}
