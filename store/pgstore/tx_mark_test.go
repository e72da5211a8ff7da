package pgstore_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
)

// Each late commit has the first serial above the low-water mark. The test needs its own server for the same reason as
// TestLateCommitIsFound.
func TestMarkHidesNoEventNextToIt(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	d := newDatabaseForMarks(t, testservers.OwnPostgres(t))
	quiet := d.createStream(t, "quiet", 1)
	d.commitEvents(t, quiet, rheo.Event{ID: "below the mark of orders"})
	orders := d.createStream(t, "orders", 1)
	move := func() {
		t.Helper()
		d.addPending(t, "orders", 200) // with fewer, raise_moved may leave the mark alone
		d.ids(t, "orders", 0)
	}
	stageLate := func(id string) pgx.Tx {
		t.Helper()
		move()
		late := begin(t, d.pool)
		t.Cleanup(func() { _ = late.Rollback(context.WithoutCancel(ctx)) })
		d.mustAppendTx(t, late, 0, id)
		move()
		return late
	}
	checkAppend := func(id string, n int) {
		t.Helper()
		if n > 0 {
			failOn(t, errorOf(orders.Append(ctx, numberedEvents(n)...)))
		}
		ids := d.ids(t, "orders", 0)
		checkIDs(t, "the event before the append", ids[len(ids)-n-1:len(ids)-n], id)
	}

	for _, n := range []int{0, 1, 2} { // a read, and both kinds of append
		id := fmt.Sprint("before ", n)
		commit(t, stageLate(id))
		checkAppend(id, n)
	}

	// A move has listed its events before the commit, and raises the mark after it.
	commit(t, stageLate("during a move"))
	runSQL(t, d.url, "SELECT rheo_raise_moved(m.stream_id, m, m.candidate, 200) FROM rheo_moved m")
	checkAppend("during a move", 1)

	checkIDs(t, "the other stream", d.ids(t, "quiet", 0), "below the mark of orders")
}
