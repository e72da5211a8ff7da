package storetest

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/rheo-go/rheo"
)

// benchmarkFilters consumes a stream in which the group needs one event in a hundred. In the baseline without a filter,
// the handler receives every event.
func benchmarkFilters(b *testing.B, open func(b *testing.B) rheo.Store) {
	b.Helper()
	b.Run("filter=none", func(b *testing.B) { benchmarkFilter(newBenchmark(b, open, 1), rheo.Filter{}) })
	b.Run("filter=type", func(b *testing.B) { benchmarkFilter(newBenchmark(b, open, 1), rheo.Filter{Types: []string{"rare"}}) })
	b.Run("filter=payload", func(b *testing.B) { benchmarkFilter(newBenchmark(b, open, 1), where("payload.rare", "=", true)) })
}

func benchmarkFilter(b *benchmark, filter rheo.Filter) {
	const batch = 1000
	var rare atomic.Int64 // rare events not handled yet
	for done := 0; done < b.N; done += batch {
		events := b.newEvents(min(batch, b.N-done))
		for i := len(events) - 1; i >= 0; i -= 100 {
			events[i] = rheo.Event{Type: "rare", Payload: []byte(`{"rare":true}`)}
			rare.Add(1)
		}
		if _, err := b.stream.Append(b.Context(), events...); err != nil {
			b.Fatal(err)
		}
	}
	group, err := b.stream.EnsureGroup(b.Context(), "filtered", &rheo.GroupConfig{Ordering: rheo.OrderingNone, Filter: filter})
	if err != nil {
		b.Fatal(err)
	}
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	consumer := rheo.NewConsumer(group, func(_ context.Context, d *rheo.Delivery) error {
		if d.Type == "rare" && rare.Add(-1) == 0 {
			cancel()
		}
		return nil
	}, nil)
	b.ResetTimer()
	if err := consumer.Run(ctx); err != nil {
		b.Fatal(err)
	}
	b.reportRate()
}
