package bench

import (
	"context"
	"errors"
	"flag"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

var (
	deferredEvents = flag.Int("deferred", 100_000, "how many events are deferred in BenchmarkIncident")
	incidentHang   = flag.Duration("hang", 2*time.Second, "how long a failing call takes in BenchmarkIncident")
)

const (
	incidentCallTime = 5 * time.Millisecond
	incidentRounds   = 3
	// Each round measures incidentHealthy events. It first handles incidentWarmUp, while the calls end that began to hang
	// when the handlers were idle.
	incidentWarmUp   = 4000
	incidentHealthy  = 12_000
	incidentIdleTime = 10 * time.Second
)

// BenchmarkIncident runs two consumers with the default options. For one, the calls for ten keys time out, and
// their backlog is deferred. Both then handle healthy events in turns, and at last the keys recover.
// It reports the healthy throughput of both, and the load on the database.
//
//	go test -run '^$' -bench 'Incident/(postgres|redis)' -benchtime 1x
func BenchmarkIncident(b *testing.B) {
	for _, s := range waitingStores {
		if s.name != "postgres" && s.name != "redis" {
			continue
		}
		b.Run(s.name, func(b *testing.B) {
			for b.Loop() {
				playIncident(b, s.start)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

// incidentSide is a consumer with a database of its own.
type incidentSide struct {
	*waitingRun
	counted            leaseCounter
	hasRecovered       atomic.Bool
	healthy, recovered atomic.Int64
}

// leaseCounter counts the events that a store delivers.
type leaseCounter struct {
	rheo.Store
	leased, woken atomic.Int64
}

func (c *leaseCounter) Unwrap() rheo.Store { return c.Store }

func (c *leaseCounter) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	deliveries, report, err := c.Store.Fetch(ctx, r)
	c.leased.Add(int64(len(deliveries)))
	for _, d := range deliveries {
		if d.Lease.WasWoken {
			c.woken.Add(1)
		}
	}
	return deliveries, report, err
}

func playIncident(b *testing.B, start func(*testing.B) waitingPlace) {
	b.Helper()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithTimeout(b.Context(), 15*time.Minute)
	defer stop()
	with := &incidentSide{waitingRun: newWaitingRun(b, start(b), waitingScene{})}
	without := &incidentSide{waitingRun: newWaitingRun(b, start(b), waitingScene{})}
	sides := map[string]*incidentSide{"with": with, "without": without}

	with.appendMany(*deferredEvents, func(i int) string { return "down-" + strconv.Itoa(i%10) })
	for _, side := range sides {
		closeLater(b, side.place.proxied.(io.Closer), nil)
		running.Go(func() { side.runConsumer(ctx) })
	}
	with.appendMany(1, healthyKey)
	b.ReportMetric(with.awaitCount(ctx, &with.healthy, 1).Seconds(), "s-to-healthy")
	b.ReportMetric(with.awaitPass().Seconds(), "s-for-pass")

	elapsed := make(map[string]time.Duration)
	for range incidentRounds {
		for name, side := range sides {
			elapsed[name] += side.handleHealthy(ctx)
		}
	}
	for name := range sides {
		b.ReportMetric(incidentRounds*incidentHealthy/elapsed[name].Seconds(), "events/s-"+name)
	}
	b.ReportMetric(elapsed["without"].Seconds()/elapsed["with"].Seconds(), "ratio")
	with.reportIdleLoad()

	with.hasRecovered.Store(true)
	b.ReportMetric(with.awaitCount(ctx, &with.recovered, *deferredEvents).Seconds(), "s-to-recover")
}

func (s *incidentSide) runConsumer(ctx context.Context) {
	s.counted.Store = s.place.proxied
	client := rheo.New(&s.counted, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
	if err := rheo.NewConsumer(client.Stream(rheoStream).Group("with"), s.handleEvent, nil).Run(ctx); err != nil {
		s.Error(err)
	}
}

func (s *incidentSide) handleEvent(_ context.Context, d *rheo.Delivery) error {
	switch {
	case !strings.HasPrefix(d.Key, "down-"):
		<-time.After(incidentCallTime)
		s.healthy.Add(1)
	case s.hasRecovered.Load():
		s.recovered.Add(1)
	default:
		<-time.After(*incidentHang)
		return errors.New("timeout")
	}
	return nil
}

func (s *incidentSide) appendMany(events int, key func(int) string) {
	for i := 0; i < events; i += store.MaxBatch {
		s.check(s.appendEvents(i, min(i+store.MaxBatch, events), key))
	}
}

// handleHealthy plays one round, and returns the measured time.
func (s *incidentSide) handleHealthy(ctx context.Context) time.Duration {
	s.healthy.Store(0)
	s.appendMany(incidentWarmUp+incidentHealthy, healthyKey)
	s.awaitCount(ctx, &s.healthy, incidentWarmUp)
	left := incidentWarmUp + incidentHealthy - s.healthy.Load() // fewer if the appends were slow
	return s.awaitCount(ctx, &s.healthy, incidentWarmUp+incidentHealthy) * incidentHealthy / time.Duration(max(left, 1))
}

// awaitPass waits until the events that the first success has woken are deferred again.
func (s *incidentSide) awaitPass() time.Duration {
	const quietTime = 5 * time.Second
	start := time.Now()
	end := start
	for time.Since(end) < quietTime {
		before := s.counted.woken.Load()
		<-time.After(100 * time.Millisecond)
		if s.counted.woken.Load() > before {
			end = time.Now()
		}
	}
	return end.Sub(start)
}

func (s *incidentSide) awaitCount(ctx context.Context, count *atomic.Int64, want int) time.Duration {
	start := time.Now()
	for count.Load() < int64(want) {
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
			s.Fatalf("%d of %d events were handled", count.Load(), want)
		}
	}
	return time.Since(start)
}

// reportIdleLoad reports what the deferred events cost the database while no other events come.
func (s *incidentSide) reportIdleLoad() {
	counters := map[string]func() int64{"leases/s": s.counted.leased.Load, "trips/s": s.place.proxy.Trips, "network-B/s": s.place.proxy.Bytes}
	if s.place.wal != nil {
		counters["WAL-B/s"] = s.place.wal
	}
	before := make(map[string]int64)
	for unit, count := range counters {
		before[unit] = count()
	}
	<-time.After(incidentIdleTime)
	for unit, count := range counters {
		s.ReportMetric(float64(count()-before[unit])/incidentIdleTime.Seconds(), unit)
	}
}
