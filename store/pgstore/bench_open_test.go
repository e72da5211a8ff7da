package pgstore_test

import (
	"flag"
	"strconv"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

var openEvents = flag.Int("open-events", 100_000, "how many events BenchmarkManyOpen replays")

// BenchmarkManyOpen replays the events of 10,000 keys.
func BenchmarkManyOpen(b *testing.B) {
	const batchSize = 1000
	ctx := b.Context()
	d := newDatabase(b, pgstore.Options{})
	stream := d.createStream(b, "orders", 1)
	for from := 0; from < *openEvents; from += batchSize {
		events := make([]rheo.Event, min(batchSize, *openEvents-from))
		for i := range events {
			events[i] = rheo.Event{Type: "order", Key: strconv.Itoa((from + i) % 10_000)}
		}
		failOn(b, errorOf(stream.Append(ctx, events...)))
	}
	group, err := stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingKey, Start: rheo.End})
	failOn(b, err)
	for b.Loop() {
		failOn(b, errorOf(group.Replay(ctx, rheo.Filter{Types: []string{"order"}})))
	}
	info, err := group.Info(ctx)
	failOn(b, err)
	if info.Unfinished != int64(*openEvents) {
		b.Fatalf("%d events are unfinished", info.Unfinished)
	}
}
