package stores

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// BenchmarkKeyless reports how fast a group with the default ordering works through a backlog of events without keys,
// as a fraction of the rate with OrderingNone. The result is the median of the rounds, in which the two take turns.
func BenchmarkKeyless(b *testing.B) {
	const backlog = 100_000
	for _, s := range stores {
		b.Run(s.name, func(b *testing.B) {
			client := rheo.New(s.open(b).store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
			stream, err := client.EnsureStream(b.Context(), "orders", nil)
			must(b, err)
			for events := range slices.Chunk(slices.Repeat([]rheo.Event{{Payload: payload}}, backlog), 1000) {
				_, err := stream.Append(b.Context(), events...)
				must(b, err)
			}
			orderings := []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey}
			var ratios []float64
			for round := range *rounds {
				took := make(map[rheo.Ordering]time.Duration)
				for _, ordering := range orderings {
					group, err := stream.EnsureGroup(b.Context(), fmt.Sprint(ordering, round), &rheo.GroupConfig{Ordering: ordering})
					must(b, err)
					took[ordering] = timeBacklog(b, group, backlog)
				}
				ratios = append(ratios, took[rheo.OrderingNone].Seconds()/took[rheo.OrderingKey].Seconds())
				slices.Reverse(orderings)
			}
			slices.Sort(ratios)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(ratios[len(ratios)/2], "key/none")
		})
	}
}

// timeBacklog returns how long a consumer with an empty handler needs for the given number of events.
func timeBacklog(b *testing.B, group *rheo.Group, events int64) time.Duration {
	b.Helper()
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	var handled atomic.Int64
	consumer := rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error {
		if handled.Add(1) == events {
			stop()
		}
		return nil
	}, nil)
	began := time.Now()
	must(b, consumer.Run(ctx))
	return time.Since(began)
}
