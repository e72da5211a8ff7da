package stores

import (
	"context"
	"flag"
	"fmt"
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
	warmUp     = time.Second
)

var payload = []byte(`{"note":"` + strings.Repeat("x", 189) + `"}`) // 200 bytes

func TestMain(m *testing.M) { os.Exit(testservers.Main(m).Run()) }

func BenchmarkStores(b *testing.B) {
	rates := map[string][]float64{}
	for range *rounds {
		for _, s := range stores {
			b.Run(s.name, func(b *testing.B) {
				rate := measureRate(b, s.open(b))
				rates[s.name] = append(rates[s.name], rate)
				b.ReportMetric(rate, "events/s")
				b.ReportMetric(0, "ns/op")
			})
		}
	}
	for _, s := range stores {
		if r := slices.Sorted(slices.Values(rates[s.name])); len(r) > 0 {
			b.Logf("%-10s median %6.0f events/s, from %.0f to %.0f", s.name, r[len(r)/2], r[0], r[len(r)-1])
		}
	}
}

// measureRate returns how many events per second pass from the writers to the handler.
func measureRate(b *testing.B, s rheo.Store) float64 {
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
	start(rheo.NewConsumer(billing, func(_ context.Context, d *rheo.Delivery) error {
		if d.Attempt > 1 {
			b.Errorf("event %d was redelivered", d.Sequence)
			return nil
		}
		<-backlog
		handled.Add(1)
		return nil
	}, nil).Run)
	for range writers {
		start(func(ctx context.Context) error { return appendOrders(ctx, orders, backlog) })
	}

	<-time.After(warmUp)
	handled.Store(0)
	began := time.Now()
	<-time.After(*span)
	return float64(handled.Load()) / time.Since(began).Seconds()
}

func appendOrders(ctx context.Context, orders *rheo.Stream, backlog chan<- struct{}) error {
	for {
		select {
		case backlog <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		order := rheo.Event{Type: "order.placed", Key: fmt.Sprint("customer-", rand.IntN(keys)), Payload: payload}
		if _, err := orders.Append(ctx, order); err != nil {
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
