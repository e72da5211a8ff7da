package pgstore_test

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/storekit"
)

// An earlier release knows a group in rows only by its stand-in ledger. It trims the events up to the ledger's frontier,
// and removes every retained copy that the ledger doesn't show as unfinished.
func TestStandInShowsWhatTheGroupNeeds(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	d := newDatabaseIn(t, pgstore.Rows)
	orders := d.createStream(t, "orders", 1, "g")
	failOn(t, errorOf(orders.Append(ctx, eventsWithIDs("1", "2", "3", "4", "5", "6")...)))
	check := func(after string, lowestNeeded, trimmed int64) {
		t.Helper()
		var encoded []byte
		var cursor, frontier int64
		failOn(t, d.pool.QueryRow(ctx, "SELECT ledger, cursor, frontier FROM rheo_ledgers").Scan(&encoded, &cursor, &frontier))
		standIn, err := storekit.DecodeLedger(encoded, cursor, 0)
		failOn(t, err)
		if frontier != standIn.Frontier() || frontier >= lowestNeeded || cursor < trimmed {
			t.Errorf("after %s, the frontier is %d in the column and %d in the ledger, and the cursor is %d; want them below %d, and at least %d",
				after, frontier, standIn.Frontier(), cursor, lowestNeeded, trimmed)
		}
	}
	trim := func(through int64) {
		t.Helper()
		failOn(t, errorOf(d.store.Trim(ctx, store.TrimRequest{Stream: "orders", Through: []int64{through}, Limit: 100})))
	}

	held := d.mustFetch(t, "orders", "g", 3)
	failOn(t, d.acknowledge(ctx, held[0]))
	failOn(t, d.settle(ctx, store.Settlement{Outcome: store.Retry, Delay: time.Hour}, held[2]))
	trim(3)
	check("a trim of a leased event and a later retry", 2, 3)
	failOn(t, d.acknowledge(ctx, held[1]))
	fourth := d.mustFetch(t, "orders", "g", 1)
	trim(4)
	check("a trim of a retry and a later leased event", 3, 4)

	failOn(t, errorOf(orders.Group("g").RetryNow(ctx)))
	failOn(t, d.acknowledge(ctx, append(fourth, d.mustFetch(t, "orders", "g", 3)...)...))
	failOn(t, d.store.Seek(ctx, "orders", "g", []int64{6}))
	failOn(t, errorOf(orders.Group("g").Replay(ctx, rheo.Filter{IDs: []string{"6"}})))
	check("a replay", 6, 4)
	failOn(t, d.store.Seek(ctx, "orders", "g", []int64{4}))
	check("a seek", 5, 4)
}
