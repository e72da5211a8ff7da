package stores

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/tests/testservers"
)

var (
	rounds = flag.Int("rounds", 3, "how often each store is measured")
	span   = flag.Duration("span", 3*time.Second, "how long each measurement lasts")
)

const (
	writers = 16
	keys    = 10_000
	warmUp  = 2 * time.Second

	// The writers may be this many events ahead. Until they are, they take time from the handlers, so the slower
	// turns with transactions get a backlog that can fill during the warm-up.
	plainBacklog = 1000
	txBacklog    = 300
)

var payload = []byte(`{"note":"` + strings.Repeat("x", 189) + `"}`) // 200 bytes

func TestMain(m *testing.M) { os.Exit(testservers.Main(m).Run()) }

// systems take turns on each store, in the order of the table's columns.
var systems = []struct {
	name              string
	build             func(*testing.B, database) system
	needsTransactions bool
	maxBacklog        int
}{
	{"plain", newPlainRheo, false, plainBacklog},
	{"tx", newTransactionalRheo, true, txBacklog},
	{"floor", newFloor, true, txBacklog},
	{"outbox", newOutbox, true, txBacklog},
}

func BenchmarkStores(b *testing.B) {
	measured := results{}
	for range *rounds {
		for _, s := range stores {
			for _, candidate := range systems {
				if candidate.needsTransactions && !s.hasTransactions {
					continue
				}
				b.Run(s.name+"-"+candidate.name, func(b *testing.B) {
					rate := measureRate(b, candidate.build(b, s.open(b)), candidate.maxBacklog)
					key := turn{s.name, candidate.name}
					measured[key] = append(measured[key], rate)
					b.ReportMetric(rate, "events/s")
					b.ReportMetric(0, "ns/op")
				})
			}
		}
	}
	b.Logf("events per second, as the median (lowest to highest) of the rounds:\n%s", measured.formatTable())
}

// measureRate returns how many events per second pass from the writers to the handlers.
func measureRate(b *testing.B, s system, maxBacklog int) float64 {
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

	backlog := make(chan struct{}, maxBacklog)
	var handled atomic.Int64
	start(func(ctx context.Context) error {
		return s.consume(ctx, func() {
			<-backlog
			handled.Add(1)
		})
	})
	for range writers {
		start(func(ctx context.Context) error { return placeOrders(ctx, s, backlog) })
	}

	<-time.After(warmUp)
	handled.Store(0)
	began := time.Now()
	<-time.After(*span)
	return float64(handled.Load()) / time.Since(began).Seconds()
}

func placeOrders(ctx context.Context, s system, backlog chan<- struct{}) error {
	for {
		select {
		case backlog <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		if err := s.publish(ctx, fmt.Sprint("customer-", rand.IntN(keys))); err != nil {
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
