package sqlitetest_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// BenchmarkCompare appends, reads and finishes 100 events in two ways, turn by turn, so that other work of the machine slows both
// alike. The ratio is the speed of the second way, with the first one as 1.
func BenchmarkCompare(b *testing.B) {
	for _, s := range benchmarked {
		b.Run("bare-and-rheo/"+s.name, func(b *testing.B) {
			l := newBareLog(b, s)
			compare(b, func(ctx context.Context) error {
				if err := l.append(ctx); err != nil {
					return err
				}
				return l.consume(ctx)
			}, newHistory(b, s, 0).cycle)
		})
		b.Run("10k-and-1M/"+s.name, func(b *testing.B) {
			compare(b, newHistory(b, s, 10_000).cycle, newHistory(b, s, 1_000_000).cycle)
		})
	}
}

func compare(b *testing.B, first, second func(context.Context) error) {
	b.Helper()
	var took [2]time.Duration
	b.ResetTimer()
	for n := 0; n < b.N; n += bareBatch {
		for i, f := range []func(context.Context) error{first, second} {
			start := time.Now()
			if err := f(b.Context()); err != nil {
				b.Fatal(err)
			}
			took[i] += time.Since(start)
		}
	}
	b.ReportMetric(float64(b.N)/took[0].Seconds(), "first-events/s")
	b.ReportMetric(float64(b.N)/took[1].Seconds(), "second-events/s")
	b.ReportMetric(took[0].Seconds()/took[1].Seconds(), "ratio")
}

// history is a stream with n events before the ones that the group reads.
type history struct {
	*reader
	payload []byte
}

func newHistory(b *testing.B, s setting, n int) *history {
	b.Helper()
	client, store := newClient(b, s.open(b, newPath(b)))
	stream, err := client.EnsureStream(b.Context(), "orders", nil)
	if err != nil {
		b.Fatal(err)
	}
	h := &history{reader: newReader(store), payload: []byte(newPayload())}
	for done := 0; done < n; done += 1000 {
		if err := h.append(b.Context(), 1000); err != nil {
			b.Fatal(err)
		}
	}
	if _, err := stream.EnsureGroup(b.Context(), "billing", &rheo.GroupConfig{Ordering: rheo.OrderingNone, Start: rheo.End}); err != nil {
		b.Fatal(err)
	}
	return h
}

func (h *history) append(ctx context.Context, n int) error {
	events := make([]rheo.Event, n)
	for i := range events {
		events[i] = rheo.Event{Type: "bench", Payload: h.payload}
	}
	_, err := h.stream.Append(ctx, events...)
	return err
}

func (h *history) cycle(ctx context.Context) error {
	if err := h.append(ctx, bareBatch); err != nil {
		return err
	}
	deliveries, err := h.fetch(ctx, bareBatch)
	if err != nil {
		return err
	}
	if len(deliveries) != bareBatch {
		return fmt.Errorf("fetched %d events of %d", len(deliveries), bareBatch)
	}
	return h.ack(ctx, deliveries...)
}
