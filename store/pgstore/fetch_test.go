package pgstore_test

import (
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// Two processes take events of the same partitions, and the filter selects one in ten. Each selected event must reach one of them.
func TestTwoProcessesShareAFilter(t *testing.T) {
	t.Parallel()
	const events, every = 5000, 10
	d := newDatabase(t, pgstore.Options{})
	orders := d.createStream(t, "orders", 2, "g")
	for partition := range 2 {
		batch := numberedEvents(events)
		for i := 0; i < events; i += every {
			batch[i].Type = "rare"
		}
		if _, err := orders.AppendTo(t.Context(), partition, batch...); err != nil {
			t.Fatal(err)
		}
	}
	var mu sync.Mutex
	got := make(map[string]int)
	var all sync.WaitGroup
	for range 4 {
		process := openDatabase(t, d.url, pgstore.Options{}, nil)
		all.Go(func() {
			for {
				deliveries, report, err := process.store.Fetch(t.Context(), store.FetchRequest{
					Stream: "orders", Group: "g", Max: 7, LeaseDuration: time.Hour,
					Where: []store.Predicate{{Field: "type", Op: "=", Values: []any{"rare"}}},
				})
				if err == nil && len(deliveries) > 0 {
					err = process.acknowledge(t.Context(), deliveries...)
				}
				if err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				for _, delivery := range deliveries {
					got[delivery.ID]++
				}
				isDone := len(got) == 2*events/every
				mu.Unlock()
				if isDone || len(deliveries) == 0 && report.Skipped == 0 && isFinished(t, process) {
					return
				}
			}
		})
	}
	all.Wait()
	if len(got) != 2*events/every {
		t.Errorf("got %d events, want %d", len(got), 2*events/every)
	}
	for id, n := range got {
		if n > 1 {
			t.Errorf("event %s was delivered %d times", id, n)
		}
	}
}

// isFinished reports whether the group has no event left.
func isFinished(t *testing.T, d *database) bool {
	t.Helper()
	info, err := d.Stream("orders").Group("g").Info(t.Context())
	if err != nil {
		t.Error(err)
	}
	return err != nil || info.Unfinished == 0
}

// A fetch waits for the cursor. Meanwhile the filter gets another type, and an event of that type is appended.
func TestWaitingFetchUsesNewFilter(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	d := newDatabase(t, pgstore.Options{})
	orders := d.createStream(t, "orders", 1)
	subscribeAndAppend := func(types ...string) {
		t.Helper()
		_, err := orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{Filter: rheo.Filter{Types: types}})
		failOn(t, err)
		_, err = orders.Append(ctx, rheo.Event{Type: types[0]})
		failOn(t, err)
	}
	subscribeAndAppend("placed")

	var fetching sync.WaitGroup
	defer fetching.Wait()
	pool := newPool(t, d.url, nil)
	tx, err := pool.Begin(ctx)
	failOn(t, err)
	defer func() { _ = tx.Rollback(ctx) }()
	_, err = tx.Exec(ctx, "SELECT FROM rheo_cursors FOR UPDATE")
	failOn(t, err)
	fetching.Go(func() {
		deliveries, err := d.fetch(ctx, "orders", "g", 10, time.Hour)
		if err != nil || len(deliveries) != 2 {
			t.Errorf("fetched %d events with the error %v, want both", len(deliveries), err)
		}
	})
	await.Until(t, "the fetch waits for the cursor", func() (isWaiting bool) {
		const query = "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE $1 = ANY (pg_blocking_pids(pid)))"
		failOn(t, pool.QueryRow(ctx, query, int32(tx.Conn().PgConn().PID())).Scan(&isWaiting))
		return isWaiting
	})
	subscribeAndAppend("refunded", "placed")
}
