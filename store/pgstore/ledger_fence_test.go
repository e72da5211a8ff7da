package pgstore_test

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// One call revokes the leases of several partitions, while a transaction is open for each of them.
func TestSeekStopsCommitsInEachPartition(t *testing.T) {
	t.Parallel()
	inEachLayout(t, func(t *testing.T, layout pgstore.Layout) {
		t.Helper()
		const partitions = 3
		ctx := t.Context()
		e := effects{newDatabaseIn(t, layout), t}
		runSQL(t, e.url, "CREATE TABLE effects (sequence bigint)")
		orders := e.createStream(t, "orders", partitions, "g")
		for partition := range partitions {
			failOn(t, errorOf(orders.AppendTo(ctx, partition, rheo.Event{})))
		}
		var open []pgx.Tx
		for _, delivery := range e.mustFetch(t, "orders", "g", partitions) {
			open = append(open, e.mustHandle(t, delivery))
		}
		failOn(t, orders.Group("g").Seek(ctx, rheo.Beginning))
		for _, tx := range open {
			checkLost(t, tx.Commit(ctx))
		}
	})
}

// A process sends its dead letters together with a ledger that it has changed from its cached copy. Here another process
// has changed the ledger since, so the write must leave nothing behind.
func TestOutdatedLedgerWritesNoDeadLetter(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	d := newDatabaseIn(t, pgstore.Ledgers)
	other := openDatabase(t, d.url, pgstore.Options{}, nil)
	orders := d.createStream(t, "orders", 1, "g")
	failOn(t, errorOf(orders.Append(ctx, rheo.Event{})))
	held := d.mustFetch(t, "orders", "g", 1)
	failOn(t, other.acknowledge(ctx, held...))
	checkError(t, "the rejection", d.settle(ctx, store.Settlement{Outcome: store.Reject}, held...), rheo.ErrStaleLease)
	if n := d.queryNumber(t, "SELECT count(*) FROM rheo_rejected"); n != 0 {
		t.Errorf("the acknowledged event has %d dead letters", n)
	}
}
