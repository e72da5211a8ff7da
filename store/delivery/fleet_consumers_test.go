package delivery_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/memstore"
)

// The engine and the consumer share the work of spacing calls. So this file runs real consumers against the simulated
// database of fleet_test.go.

// simulatedStore delivers from a simulated database, and keeps all else in memory. It is polled.
type simulatedStore struct {
	rheo.Store
	engine *delivery.Engine
}

func (s simulatedStore) Capabilities() store.Capabilities {
	c := s.Store.Capabilities()
	c.Timing = store.Timing{PollInterval: 20 * time.Millisecond}
	return c
}

func (s simulatedStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	return s.engine.Fetch(ctx, r)
}

func (s simulatedStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	return s.engine.Settle(ctx, r)
}

func (s simulatedStore) Renew(ctx context.Context, r store.RenewRequest) ([]error, error) {
	return s.engine.Renew(ctx, r)
}

// handlerLog has what the handlers and loggers of a fleet have seen.
type handlerLog struct {
	mu        sync.Mutex
	last      map[string]int64 // the sequence that was begun last, by key; without order, each event has its own
	wrong     int              // begun twice, or out of order
	latencies []time.Duration
	warnings  strings.Builder
}

func (l *handlerLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.warnings.Write(line)
}

func (l *handlerLog) noteEvent(db *simulatedDatabase, d *rheo.Delivery) {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := cmp.Or(d.Key, d.Lease.Receipt)
	if l.last[key] >= d.Sequence {
		l.wrong++
	}
	l.last[key] = d.Sequence
	appended := db.began.Add(time.Duration(d.Sequence) * time.Second / time.Duration(max(db.fleet.arrivals, 1)))
	l.latencies = append(l.latencies, time.Since(appended))
}

// runConsumers runs a consumer in each process, and returns the sorted latencies of all events, and the round trips.
// Nothing may be handled twice or out of order, and nothing may warn.
func (f *fleet) runConsumers(t *testing.T, handlerTime, duration time.Duration) (latencies []time.Duration, trips int) {
	t.Helper()
	names := memstore.New(nil)
	stream, err := rheo.New(names, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).EnsureStream(t.Context(), "orders", &rheo.StreamConfig{Partitions: f.partitions})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stream.EnsureGroup(t.Context(), "billing", f.groupConfig()); err != nil {
		t.Fatal(err)
	}
	infos, err := names.Groups(t.Context(), "orders")
	if err != nil {
		t.Fatal(err)
	}
	db := newSimulatedDatabase(f)
	seen := &handlerLog{last: make(map[string]int64)}
	options := &rheo.Options{Logger: slog.New(slog.NewTextHandler(seen, &slog.HandlerOptions{Level: slog.LevelWarn}))}
	ctx, stop := context.WithCancel(t.Context())
	handle := func(_ context.Context, d *rheo.Delivery) error {
		seen.noteEvent(db, d)
		select {
		case <-time.After(handlerTime/2 + rand.N(handlerTime)):
		case <-ctx.Done():
		}
		return nil
	}
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for range f.processes {
		group := rheo.New(simulatedStore{names, db.newEngine(infos[0].ID)}, options).Stream("orders").Group("billing")
		running.Go(func() {
			if err := rheo.NewConsumer(group, handle, nil).Run(ctx); ctx.Err() == nil {
				t.Error(err)
			}
		})
	}
	time.Sleep(duration)
	db.change(func() { trips = db.trips })
	seen.mu.Lock()
	defer seen.mu.Unlock()
	if seen.wrong > 0 || seen.warnings.Len() > 0 || len(seen.latencies) == 0 {
		t.Fatalf("%d of %d events came twice or out of order; warnings: %.400s", seen.wrong, len(seen.latencies), &seen.warnings)
	}
	return slices.Sorted(slices.Values(seen.latencies)), trips
}

// Twenty processes get 500 events a second for handlers of 100 ms, with order per key and a filter.
func TestFleetOnOneLedger(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, f := range []fleet{
		{name: "locks", partitions: 1, keys: 10_000},
		{name: "swaps", partitions: 1, keys: 10_000, onlySwaps: true},
		{name: "hot keys", partitions: 1, keys: 200},
		{name: "16 partitions", partitions: 16, keys: 1000},
	} {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			f.processes = 20
			f.ordering = rheo.OrderingKey
			f.hasFilter = true
			f.arrivals = 750 / f.partitions
			f.latency = time.Millisecond
			f.commitTime = time.Millisecond
			synctest.Test(t, func(t *testing.T) {
				latencies, trips := f.runConsumers(t, 100*time.Millisecond, 3*time.Second)
				median := latencies[len(latencies)/2]
				t.Logf("%d events with %d round trips, median latency %v", len(latencies), trips, median)
				if len(latencies) < 1200 || median > 150*time.Millisecond {
					t.Error("the fleet does not keep up")
				}
			})
		})
	}
}

// The events need 85% of the handlers' time.
func TestBusyFleetStaysCaughtUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := fleet{processes: 8, partitions: 1, ordering: rheo.OrderingNone, arrivals: 680, latency: time.Millisecond, commitTime: time.Millisecond}
		latencies, _ := f.runConsumers(t, 100*time.Millisecond, 4*time.Second)
		median := latencies[len(latencies)/2]
		t.Logf("the median latency is %v", median)
		if median > 80*time.Millisecond {
			t.Error("the fleet does not keep up")
		}
	})
}

// Commits are so slow that the processes ask for many more than a ledger can take.
func TestOverloadOnlySlowsDown(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const ms = time.Millisecond
	for seed := range tier.Size[uint64](2, 200) {
		random := rand.New(rand.NewPCG(seed, 0))
		f := fleet{
			processes: []int{8, 20, 20}[random.IntN(3)], partitions: []int{1, 1, 4}[random.IntN(3)], ordering: rheo.OrderingNone,
			arrivals: []int{0, 50}[random.IntN(2)], onlySwaps: seed%2 == 0, commitTime: time.Duration(100+random.IntN(300)) * ms,
		}
		if seed%4 >= 2 {
			f.ordering = rheo.OrderingKey
			f.keys = 10_000
			f.hasFilter = true
		}
		handlerTime := []time.Duration{time.Second, 4 * time.Second, 20 * time.Second}[random.IntN(3)]
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				t.Logf("%d processes, %d partitions, commits of %v, handlers of %v", f.processes, f.partitions, f.commitTime, handlerTime)
				latencies, _ := f.runConsumers(t, handlerTime, time.Minute)
				t.Logf("%d events", len(latencies))
			})
		})
	}
}
