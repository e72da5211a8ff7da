package pgstore_test

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

// Transactions have acknowledged the events 1 and 3 of 4, and their consumer has not told the store yet. The watcher's sessions are read-only,
// so PostgreSQL refuses each write and each lock of a row.
func TestWatchingWritesNothing(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	e := newEffects(t, 1)
	second := time.Date(2020, 1, 2, 0, 0, 0, 0, time.UTC)
	if _, err := e.Stream("orders").Append(ctx, rheo.Event{Timestamp: second}, rheo.Event{}, rheo.Event{}); err != nil {
		t.Fatal(err)
	}
	deliveries := e.mustFetch(t, "orders", "g", 4)
	commit(t, e.mustHandle(t, deliveries[0]))
	commit(t, e.mustHandle(t, deliveries[2]))

	pool := newPool(t, e.url, func(c *pgxpool.Config) { c.ConnConfig.RuntimeParams["default_transaction_read_only"] = "on" })
	watcher := newStore(t, pool, pgstore.Options{})
	group := rheo.New(watcher, nil).Stream("orders").Group("g")
	if err := group.Wait(ctx, deliveries[0].Event, deliveries[2].Event); err != nil {
		t.Fatal(err)
	}
	info, err := group.Info(ctx)
	if err != nil || info.Lag != 3 || info.InFlight != 2 || !info.OldestUnfinished.Equal(second) {
		t.Errorf("got %+v, %v; want a lag of 3, 2 events in flight, and the time of the second one", info, err)
	}
	if pending, err := rheo.Collect(group.Pending(ctx)); err != nil || len(pending) != 2 {
		t.Errorf("%d events are pending, %v; want 2", len(pending), err)
	}
	if all, err := watcher.GroupsOf(ctx, "orders"); err != nil || len(all) != 1 || all[0].InFlight != 2 {
		t.Errorf("the overview has %+v, %v; want 2 events in flight", all, err)
	}
}
