package pgstore_test

import (
	"log/slog"
	"strconv"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/pgstore"
)

// tuningCase is what BenchmarkTuning repeats. Only run is measured.
type tuningCase struct {
	prepare func() // comes before each run, or is nil
	run     func()
}

// BenchmarkTuning measures rules that exist only for speed. The comment on such a rule names its case.
func BenchmarkTuning(b *testing.B) {
	for _, c := range []struct {
		name   string
		create func(testing.TB, *database) tuningCase
	}{
		{"retries", fetchRetries},
		{"flood", fetchBehindFlood},
	} {
		b.Run(c.name, func(b *testing.B) {
			d := newDatabase(b, pgstore.Options{})
			d.Client = rheo.New(d.store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}) // a line of the log would break the line of the result
			w := c.create(b, d)
			for b.Loop() {
				if w.prepare != nil {
					b.StopTimer()
					w.prepare()
					b.StartTimer()
				}
				w.run()
			}
		})
	}
}

// fetchRetries fetches and acknowledges failed events with different keys, in a group without order.
func fetchRetries(tb testing.TB, d *database) tuningCase {
	tb.Helper()
	ctx := tb.Context()
	orders := d.createStream(tb, "orders", 1)
	failOn(tb, errorOf(orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingNone})))
	events := make([]rheo.Event, 50)
	for i := range events {
		events[i].Key = strconv.Itoa(i)
	}
	return tuningCase{
		prepare: func() {
			failOn(tb, errorOf(orders.Append(ctx, events...)))
			failOn(tb, d.settle(ctx, store.Settlement{Outcome: store.Retry}, d.mustFetch(tb, "orders", "g", len(events))...))
		},
		run: func() {
			for range len(events) / 10 {
				failOn(tb, d.acknowledge(ctx, d.mustFetch(tb, "orders", "g", 10)...))
			}
		},
	}
}

// fetchBehindFlood fetches an event that lies behind 1,000 events of a busy key.
func fetchBehindFlood(tb testing.TB, d *database) tuningCase {
	tb.Helper()
	ctx := tb.Context()
	orders := d.createStream(tb, "orders", 1)
	failOn(tb, errorOf(orders.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingKey})))
	failOn(tb, errorOf(orders.Append(ctx, rheo.Event{Key: "busy"})))
	failOn(tb, errorOf(d.fetch(ctx, "orders", "g", 1, patience)))
	flood := make([]rheo.Event, 1000)
	for i := range flood {
		flood[i].Key = "busy"
	}
	return tuningCase{
		prepare: func() {
			failOn(tb, errorOf(orders.Append(ctx, flood...)))
			failOn(tb, errorOf(orders.Append(ctx, rheo.Event{Key: "other"})))
		},
		run: func() {
			deliveries, err := d.fetch(ctx, "orders", "g", 10, patience)
			failOn(tb, err)
			if len(deliveries) != 1 {
				tb.Fatalf("fetched %d events, want 1", len(deliveries))
			}
			failOn(tb, d.acknowledge(ctx, deliveries...))
		},
	}
}
