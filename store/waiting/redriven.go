package waiting

import (
	"context"

	"github.com/rheo-go/rheo/store/ledger"
)

// Unlike retries, the events of a large redrive normally stay in the ledger, which makes them share each claim (ledger's
// claim_redriven.go). The lanes get half of the slots that new events leave.
//
// If such events are parked after all, they lose their due time. Parked events share fetches without it, and with it,
// the group's counts could not tell them from retries that are still waiting.

// isOfLargeRedrive reports whether a run belongs to more redriven events than may be delivered in log order.
func (f *fetch) isOfLargeRedrive(run ledger.Run) bool { return f.hasLargeRedrive && run.IsRedriven() }

// ParkRedriven parks the events in the ranges, which have just been redriven, unless that takes more than maxRows rows.
// The other parameters and the results are as for [MakeRoom].
func ParkRedriven(ctx context.Context, l *ledger.Ledger, s Storage, ranges []ledger.Range, maxRows int, inOrder bool, now int64) (w *Write, err error) {
	var runs []ledger.Run
	for _, run := range parkableIn(l, ranges) {
		runs = append(runs, run)
	}
	f := newFetchForParking(l, s, inOrder, now)
	rows, err := f.buildRows(ctx, runs, nil)
	if err != nil || len(rows) > maxRows {
		return w, err
	}
	f.parkRows(rows)
	return f.commit(ctx)
}
