package stores

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
)

var (
	rounds = flag.Int("rounds", 3, "how often each store is measured")
	span   = flag.Duration("span", 5*time.Second, "how long each measurement lasts")
)

const (
	writers    = 16
	keys       = 10_000
	maxBacklog = 1000
	warmUp     = 3 * time.Second
)

var payload = []byte(`{"note":"` + strings.Repeat("x", 189) + `"}`) // 200 bytes

func TestMain(m *testing.M) { os.Exit(testservers.Main(m).Run()) }

func BenchmarkStores(b *testing.B) {
	rates := map[string][]float64{}
	measure := func(name string, run func(*testing.B) float64) {
		b.Run(name, func(b *testing.B) {
			rate := run(b)
			rates[name] = append(rates[name], rate)
			b.ReportMetric(rate, "events/s")
			b.ReportMetric(0, "ns/op")
		})
	}
	for range *rounds {
		for _, s := range stores {
			measure(s.name, func(b *testing.B) float64 {
				b.Helper()
				return measureRate(b, s.open(b).store, withoutTransactions)
			})
			if !s.hasTransactions {
				continue
			}
			measure(s.name+"-tx", func(b *testing.B) float64 {
				b.Helper()
				db := s.open(b)
				return measureRate(b, db.store, db.inTransactions)
			})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(rates)) {
		r := slices.Sorted(slices.Values(rates[name]))
		b.Logf("%-13s median %6.0f events/s, from %.0f to %.0f", name, r[len(r)/2], r[0], r[len(r)-1])
	}
}

// measureRate returns how many events per second pass from the writers to the handler.
func measureRate(b *testing.B, s rheo.Store, w *workload) float64 {
	b.Helper()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	start := func(work func(context.Context) error) {
		running.Go(func() {
			if err := work(ctx); err != nil && ctx.Err() == nil {
				b.Error(err)
			}
		})
	}
	orders, err := rheo.New(s, nil).EnsureStream(ctx, "orders", &rheo.StreamConfig{Partitions: 1})
	must(b, err)
	billing, err := orders.EnsureGroup(ctx, "billing", &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	must(b, err)

	backlog := make(chan struct{}, maxBacklog)
	var handled atomic.Int64
	start(rheo.NewConsumer(billing, func(ctx context.Context, d *rheo.Delivery) error {
		if d.Attempt > 1 {
			b.Errorf("event %d was redelivered", d.Sequence)
			return nil
		}
		if err := w.handle(ctx, d); err != nil {
			return err
		}
		<-backlog
		handled.Add(1)
		return nil
	}, nil).Run)
	for range writers {
		start(func(ctx context.Context) error { return appendOrders(ctx, orders, w, backlog) })
	}

	<-time.After(warmUp)
	handled.Store(0)
	began := time.Now()
	<-time.After(*span)
	return float64(handled.Load()) / time.Since(began).Seconds()
}

func appendOrders(ctx context.Context, orders *rheo.Stream, w *workload, backlog chan<- struct{}) error {
	for {
		select {
		case backlog <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		order := rheo.Event{Type: "order.placed", Key: fmt.Sprint("customer-", rand.IntN(keys)), Payload: payload}
		if err := w.publish(ctx, orders, order); err != nil {
			return err
		}
	}
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
