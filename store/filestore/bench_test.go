package filestore_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/storetest"
)

func BenchmarkFilestore(b *testing.B) {
	storetest.Benchmark(b, func(b *testing.B) rheo.Store {
		b.Helper()
		return filestore.New(b.TempDir(), nil)
	})
}

// openBench returns a store with the stream "s".
func openBench(b *testing.B) *filestore.Store {
	b.Helper()
	s := filestore.New(b.TempDir(), nil)
	b.Cleanup(func() { _ = s.Close() })
	if err := s.EnsureStream(b.Context(), "s", rheo.StreamConfig{}); err != nil {
		b.Fatal(err)
	}
	return s
}

func fillBench(b *testing.B, s *filestore.Store, n int) {
	b.Helper()
	const batch = 10_000
	stream := rheo.New(s, nil).Stream("s")
	payload := fmt.Appendf(nil, "%0200d", 0)
	payload[0], payload[len(payload)-1] = '"', '"'
	for left := n; left > 0; left -= batch {
		events := make([]rheo.Event, min(left, batch))
		for i := range events {
			events[i] = rheo.Event{Type: "bench", Payload: payload}
			if i%100 == 0 {
				events[i].Type = "rare"
			}
		}
		if _, err := stream.Append(b.Context(), events...); err != nil {
			b.Fatal(err)
		}
	}
}

// handleBench fetches and settles n events of the group, a hundred at a time.
func handleBench(b *testing.B, s *filestore.Store, group string, n int) {
	b.Helper()
	for n > 0 {
		deliveries, _, err := s.Fetch(b.Context(), store.FetchRequest{
			Stream: "s", Group: group, Consumer: "bench", Max: min(n, 100), LeaseDuration: time.Minute,
		})
		if err != nil {
			b.Fatal(err)
		}
		if len(deliveries) == 0 {
			b.Fatal("nothing to fetch")
		}
		if err := settle(b.Context(), s, group, store.Settlement{Outcome: store.Acknowledge}, deliveries...); err != nil {
			b.Fatal(err)
		}
		n -= len(deliveries)
	}
}

// BenchmarkHistory measures fetch and settle at the end of a long log. To write ten million events takes a minute or two and 3
// GB, so
// -short leaves them out.
func BenchmarkHistory(b *testing.B) {
	for _, history := range []int{10_000, 1_000_000, 10_000_000} {
		b.Run(fmt.Sprintf("events=%d", history), func(b *testing.B) {
			if history > 1_000_000 && testing.Short() {
				b.Skip("too long")
			}
			s := openBench(b)
			fillBench(b, s, history)
			if err := s.EnsureGroup(b.Context(), "s", "g", rheo.GroupConfig{Ordering: rheo.OrderingNone}, []int64{int64(history)}); err != nil {
				b.Fatal(err)
			}
			for b.Loop() { // an iteration is a thousand events
				b.StopTimer()
				fillBench(b, s, 1000)
				b.StartTimer()
				handleBench(b, s, "g", 1000)
			}
			b.ReportMetric(float64(b.N)*1000/b.Elapsed().Seconds(), "events/s")
		})
	}
}

// BenchmarkGroups measures fetch and settle in one group after the other.
func BenchmarkGroups(b *testing.B) {
	for _, groups := range []int{1, 1000} {
		b.Run(fmt.Sprintf("groups=%d", groups), func(b *testing.B) {
			s := openBench(b)
			for g := range groups {
				if err := s.EnsureGroup(b.Context(), "s", fmt.Sprint(g), rheo.GroupConfig{Ordering: rheo.OrderingNone}, []int64{0}); err != nil {
					b.Fatal(err)
				}
			}
			const events = 1000
			fillBench(b, s, events)
			turn := 0
			for b.Loop() { // an iteration is a hundred events
				group := fmt.Sprint(turn % groups)
				if turn/groups*100%events == 0 && turn >= groups {
					b.StopTimer()
					if err := s.Seek(b.Context(), "s", group, []int64{0}); err != nil {
						b.Fatal(err)
					}
					b.StartTimer()
				}
				handleBench(b, s, group, 100)
				turn++
			}
			b.ReportMetric(float64(b.N)*100/b.Elapsed().Seconds(), "events/s")
		})
	}
}
