package pgstore_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

// A fetch from a single partition locks the cursor in its own way, which TestPairsAtLocks doesn't reach. Without that
// lock, the fetch would overwrite the cursor of a concurrent seek. The seek runs at each of the fetch's stops in turn.
func TestFetchInOnePartitionUndoesNoSeek(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	ctx := t.Context()
	d := newDatabase(t, pgstore.Options{})
	open := func(name string) *database {
		return openDatabase(t, d.url, pgstore.Options{WithoutNotify: true}, func(c *pgxpool.Config) {
			c.ConnConfig.RuntimeParams["application_name"] = name
		})
	}
	first := open(firstProcess)
	second := open(secondProcess)
	conn, err := d.pool.Acquire(ctx)
	failOn(t, err)
	defer conn.Release()
	failOn(t, errorOf(conn.Exec(ctx, addStops)))
	// Add a stop between reading the cursor and starting the statement that writes it.
	runSQL(t, d.url, `DO $$ BEGIN
		EXECUTE regexp_replace(pg_get_functiondef('rheo_lease_live'::regproc), '\mBEGIN\M', 'BEGIN ASSERT public.pass_stop();');
	END $$`)
	stopper := lockStopper{d, conn}
	awaitLockOrResult := func(process string, result chan error) (isWaiting bool) {
		await.Until(t, "the "+process+" process waits or returns", func() bool {
			isWaiting, err = d.isWaitingForLock(ctx, process)
			failOn(t, err)
			return isWaiting || len(result) > 0
		})
		return isWaiting
	}

	for stop, wasStopped := 1, true; wasStopped; stop++ {
		name := "orders-" + strconv.Itoa(stop)
		stream := d.createStream(t, name, 1, "g")
		failOn(t, errorOf(stream.Append(ctx, rheo.Event{ID: "old"})))
		failOn(t, d.acknowledge(ctx, d.mustFetch(t, name, "g", 1)...))
		failOn(t, errorOf(stream.Append(ctx, rheo.Event{ID: "new"})))

		failOn(t, stopper.StopAt(ctx, stop))
		var early []*rheo.Delivery
		fetched := make(chan error, 1)
		go func() {
			deliveries, err := first.fetch(ctx, name, "g", 10, time.Hour)
			early = deliveries
			fetched <- err
		}()
		wasStopped = awaitLockOrResult(firstProcess, fetched)
		moved := make(chan error, 1)
		go func() { moved <- second.Stream(name).Group("g").Seek(ctx, rheo.Beginning) }()
		awaitLockOrResult(secondProcess, moved)
		failOn(t, stopper.Resume(ctx))
		failOn(t, <-fetched)
		failOn(t, <-moved)

		late, err := d.fetch(ctx, name, "g", 10, time.Hour)
		failOn(t, err)
		if len(early) != 2 && len(late) != 2 {
			t.Errorf("stop %d: the fetches have %d and %d events, but one of them must have both", stop, len(early), len(late))
		}
	}
}
