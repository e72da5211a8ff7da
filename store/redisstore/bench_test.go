package redisstore_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/redisstore"
	"github.com/rheo-go/rheo/store/storetest"
)

func BenchmarkStore(b *testing.B) {
	server := testservers.Redis(b)
	storetest.Benchmark(b, func(b *testing.B) rheo.Store {
		b.Helper()
		return redisstore.New(newClient(b, server.URL()), &redisstore.Options{Prefix: newPrefix()})
	})
}

// BenchmarkKeys measures how fast groups fetch and acknowledge events, with several callers and one partition.
func BenchmarkKeys(b *testing.B) {
	server := testservers.Redis(b)
	for _, callers := range []int{1, 8} {
		for _, keys := range []int{0, 10_000} {
			for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey} {
				b.Run(fmt.Sprintf("callers=%d/keys=%d/ordering=%s", callers, keys, ordering), func(b *testing.B) {
					benchmarkKeys(b, server, callers, keys, ordering)
				})
			}
		}
	}
}

func benchmarkKeys(b *testing.B, server *testservers.RedisServer, callers, keys int, ordering rheo.Ordering) {
	b.Helper()
	s := openSubject(b, newClient(b, server.URL()), redisstore.Options{WithoutBlockingReads: true})
	s.createStream(b, "orders", 1)
	if _, err := s.orders.EnsureGroup(b.Context(), "g", &rheo.GroupConfig{Ordering: ordering}); err != nil {
		b.Fatal(err)
	}
	for done := 0; done < b.N; done += 1000 {
		list := newEvents(min(1000, b.N-done))
		for i := range list {
			if keys > 0 {
				list[i].Key = fmt.Sprint("customer-", (done+i)*7919%keys)
			}
			list[i].Payload = fmt.Appendf(nil, `{"text":%q}`, strings.Repeat("x", 200))
		}
		s.appendEvents(b, list...)
	}
	before := s.readServerTime(b)
	b.ResetTimer()
	var left atomic.Int64
	left.Store(int64(b.N))
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for left.Load() > 0 {
				deliveries, _, err := s.Fetch(b.Context(), fetchRequest("g", 100))
				if err == nil && len(deliveries) > 0 {
					err = joinErrors(s.Settle(b.Context(), settleRequest(acknowledge, deliveries...)))
				}
				if err != nil {
					b.Error(err)
					return
				}
				left.Add(-int64(len(deliveries)))
			}
		})
	}
	all.Wait()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "events/s")
	b.ReportMetric(1e6*(s.readServerTime(b)-before)/float64(b.N), "server-µs/event")
}

// readServerTime returns for how many seconds the server has used a processor.
func (s *subject) readServerTime(b *testing.B) (seconds float64) {
	b.Helper()
	info := s.do(b, "info", "cpu").(string)
	for _, field := range []string{"used_cpu_sys:", "used_cpu_user:"} {
		_, rest, _ := strings.Cut(info, field)
		value, _, _ := strings.Cut(rest, "\r")
		n, err := strconv.ParseFloat(value, 64)
		if err != nil {
			b.Fatal(err)
		}
		seconds += n
	}
	return seconds
}
