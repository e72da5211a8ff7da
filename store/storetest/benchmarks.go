package storetest

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Benchmark measures a store's appends, its fetches and settlements, and its end-to-end latency from append to
// handler. The open function returns a new, empty store, which the benchmark closes. All results are per event.
func Benchmark(b *testing.B, open func(b *testing.B) rheo.Store) {
	for _, batch := range []int{1, 100} {
		for _, callers := range []int{1, 8, 64} {
			b.Run(fmt.Sprintf("append/batch=%d/callers=%d", batch, callers), func(b *testing.B) {
				benchmarkAppend(newBenchmark(b, open, 1), batch, callers)
			})
		}
	}
	for _, partitions := range []int{1, 8} {
		b.Run(fmt.Sprintf("fetch+settle/batch=100/partitions=%d", partitions), func(b *testing.B) {
			benchmarkSettle(newBenchmark(b, open, partitions))
		})
	}
	for _, concurrency := range []int{1, 10} {
		b.Run(fmt.Sprintf("consumer/concurrency=%d", concurrency), func(b *testing.B) {
			benchmarkConsumer(newBenchmark(b, open, 1), concurrency)
		})
	}
	for _, callers := range []int{1, 8} {
		b.Run(fmt.Sprintf("cycle/batch=100/callers=%d", callers), func(b *testing.B) {
			benchmarkCycle(newBenchmark(b, open, callers), callers)
		})
	}
	for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey} {
		b.Run("ordering="+string(ordering), func(b *testing.B) { benchmarkOrdering(newBenchmark(b, open, 16), ordering) })
	}
	benchmarkFilters(b, open)
	b.Run("latency", func(b *testing.B) { benchmarkLatency(newBenchmark(b, open, 1)) })
}

type benchmark struct {
	*testing.B
	store   rheo.Store
	stream  *rheo.Stream
	group   *rheo.Group
	payload []byte // 200 bytes of JSON
}

func newBenchmark(b *testing.B, open func(b *testing.B) rheo.Store, partitions int) *benchmark {
	b.Helper()
	s := open(b)
	if c, ok := s.(io.Closer); ok {
		b.Cleanup(func() {
			if err := c.Close(); err != nil {
				b.Error(err)
			}
		})
	}
	ctx := b.Context()
	if schema, ok := s.(interface {
		EnsureSchema(ctx context.Context) error
	}); ok {
		if err := schema.EnsureSchema(ctx); err != nil {
			b.Fatal(err)
		}
	}
	quiet := &rheo.Options{Logger: slog.New(slog.DiscardHandler)} // log output would break up the result lines
	stream, err := rheo.New(s, quiet).EnsureStream(ctx, "benchmark", &rheo.StreamConfig{Partitions: partitions})
	if err != nil {
		b.Fatal(err)
	}
	group, err := stream.EnsureGroup(ctx, "group", &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	if err != nil {
		b.Fatal(err)
	}
	payload := []byte(`{"text":"`)
	for len(payload) < 198 {
		payload = append(payload, byte('a'+len(payload)%26))
	}
	return &benchmark{B: b, store: s, stream: stream, group: group, payload: append(payload, `"}`...)}
}

// newEvents returns n events without keys, so that they spread over the partitions.
func (b *benchmark) newEvents(n int) []rheo.Event {
	events := make([]rheo.Event, n)
	for i := range events {
		events[i] = rheo.Event{Type: "benchmark", Payload: b.payload}
	}
	return events
}

func (b *benchmark) appendAll(n int) {
	const largest = 1000
	for left := n; left > 0; left -= largest {
		if _, err := b.stream.Append(b.Context(), b.newEvents(min(left, largest))...); err != nil {
			b.Fatal(err)
		}
	}
}

func (b *benchmark) reportRate() {
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "events/s")
	b.ReportAllocs()
}

func (b *benchmark) appendShared(callers, batch int) {
	var left atomic.Int64
	left.Store(int64(b.N))
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for {
				n := min(int64(batch), left.Add(-int64(batch))+int64(batch))
				if n <= 0 {
					return
				}
				if _, err := b.stream.Append(b.Context(), b.newEvents(int(n))...); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

func benchmarkAppend(b *benchmark, batch, callers int) {
	b.ResetTimer()
	b.appendShared(callers, batch)
	b.reportRate()
}

func benchmarkSettle(b *benchmark) {
	b.appendAll(b.N)
	b.ResetTimer()
	for done := 0; done < b.N; {
		deliveries, _, err := b.store.Fetch(b.Context(), store.FetchRequest{
			Stream: b.stream.Name(), Group: b.group.Name(), Consumer: "benchmark", Max: 100, LeaseDuration: leaseDuration,
		})
		if err != nil {
			b.Fatal(err)
		}
		results, err := b.store.Settle(b.Context(), store.SettleRequest{
			Stream: b.stream.Name(), Group: b.group.Name(), Settlements: settlementsOf(store.Settlement{Outcome: store.Acknowledge}, deliveries...),
		})
		if err := joinErrors(results, err); err != nil {
			b.Fatal(err)
		}
		done += len(deliveries)
	}
	b.reportRate()
}

// runConsumer runs a consumer until it has handled b.N events.
func (b *benchmark) runConsumer(concurrency int, handle func()) {
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	var handled atomic.Int64
	consumer := rheo.NewConsumer(b.group, func(context.Context, *rheo.Delivery) error {
		handle()
		if handled.Add(1) == int64(b.N) {
			cancel()
		}
		return nil
	}, &rheo.ConsumerOptions{Concurrency: concurrency, MaxInFlight: 1000})
	if err := consumer.Run(ctx); err != nil {
		b.Error(err)
	}
}

func benchmarkConsumer(b *benchmark, concurrency int) {
	b.appendAll(b.N)
	b.ResetTimer()
	b.runConsumer(concurrency, func() {})
	b.reportRate()
}

func benchmarkOrdering(b *benchmark, ordering rheo.Ordering) {
	const batch = 1000
	for done := 0; done < b.N; done += batch {
		events := b.newEvents(min(batch, b.N-done))
		for i := range events {
			events[i].Key = fmt.Sprint("customer-", rand.IntN(10_000))
		}
		if _, err := b.stream.Append(b.Context(), events...); err != nil {
			b.Fatal(err)
		}
	}
	var err error
	if b.group, err = b.stream.EnsureGroup(b.Context(), "ordered", &rheo.GroupConfig{Ordering: ordering}); err != nil {
		b.Fatal(err)
	}
	b.ResetTimer()
	b.runConsumer(10, func() {})
	b.reportRate()
}

// benchmarkCycle appends and consumes at the same time.
func benchmarkCycle(b *benchmark, callers int) {
	b.ResetTimer()
	var appending sync.WaitGroup
	appending.Go(func() { b.appendShared(callers, 100) })
	b.runConsumer(10, func() {})
	appending.Wait()
	b.reportRate()
}

// benchmarkLatency measures the time from append to handler, with one event in flight at a time.
func benchmarkLatency(b *benchmark) {
	times := make([]time.Duration, 0, b.N)
	handled := make(chan struct{})
	var appended time.Time
	var appending sync.WaitGroup
	b.ResetTimer()
	appending.Go(func() {
		for range b.N {
			appended = time.Now()
			if _, err := b.stream.Append(b.Context(), b.newEvents(1)...); err != nil {
				b.Error(err)
				return
			}
			<-handled
		}
	})
	b.runConsumer(1, func() {
		times = append(times, time.Since(appended))
		handled <- struct{}{}
	})
	appending.Wait()
	b.reportRate()
	slices.Sort(times)
	b.ReportMetric(float64(times[len(times)/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64(times[len(times)*99/100].Microseconds()), "p99-µs")
}
