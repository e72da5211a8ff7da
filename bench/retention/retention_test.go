package retention

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/tests/testservers"
)

var (
	duration  = flag.Duration("duration", 20*time.Minute, "how long the run takes")
	keep      = flag.Duration("keep", time.Minute, "how long events are kept")
	fixedRate = flag.Int("rate", 0, "events a second; 0 means that a trial finds the rate")
	trialTime = flag.Duration("trial", 90*time.Second, "how long the trial takes")
	results   = flag.String("results", "", "a folder for the samples and the chart")
)

const (
	writers   = 4
	batchSize = 100
	maxAhead  = 10_000 // events that are appended and not handled
	samples   = 40
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testservers.Main(m)) }

func BenchmarkRheo(b *testing.B)  { runSystem(b, "Rheo", startRheo) }
func BenchmarkRiver(b *testing.B) { runSystem(b, "River", startRiver) }

// load describes a run or a trial.
type load struct {
	duration time.Duration
	keep     time.Duration
	rate     int // events a second; 0 means as many as the handlers follow
}

func runSystem(b *testing.B, name string, start startSystem) {
	b.Helper()
	rate := *fixedRate
	if rate == 0 {
		b.Run("trial", func(b *testing.B) {
			trial := measure(b, start, load{duration: *trialTime, keep: 10 * time.Second})
			highest := summarize(trial[samples/4:]).PerSecond // in the first quarter, nothing is removed yet
			rate = max(batchSize, int(highest*4/5)/batchSize*batchSize)
			fmt.Printf("\n%s has handled %.0f events a second in the trial.\n", name, highest)
		})
	}
	if b.Failed() {
		return
	}
	b.Run("run", func(b *testing.B) {
		c := curve{Name: name, Rate: rate}
		c.Samples = measure(b, start, load{duration: *duration, keep: *keep, rate: rate})
		c.print()
		if *results != "" {
			check(b, saveCurve(*results, c))
		}
	})
}

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// meter counts the events of a run.
type meter struct {
	appended atomic.Int64
	handled  atomic.Int64

	mu     sync.Mutex
	delays []time.Duration // since the last sample
}

func (m *meter) noteHandled(appendedAt time.Time) {
	m.handled.Add(1)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.delays = append(m.delays, time.Since(appendedAt))
}

func (m *meter) takeDelays() []time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	delays := m.delays
	m.delays = nil
	return delays
}

func measure(b *testing.B, start startSystem, l load) (all []sample) {
	b.Helper()
	config, err := pgxpool.ParseConfig(testservers.OwnPostgres(b, "fsync=on", "autovacuum_naptime=1min").Database(b))
	check(b, err)
	config.MaxConns = 16
	pool, err := pgxpool.NewWithConfig(b.Context(), config)
	check(b, err)
	b.Cleanup(pool.Close)
	m := new(meter)
	appendBatch := start(b, pool, l.keep, m)

	ctx, stop := context.WithCancel(b.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	began := time.Now()
	for range writers {
		running.Go(func() {
			for m.waitForTurn(ctx, began, l.rate) {
				if err := appendBatch(ctx); err != nil && ctx.Err() == nil {
					b.Error(err)
					return
				}
			}
		})
	}
	tick := time.NewTicker(l.duration / samples)
	defer tick.Stop()
	previous := time.Duration(0)
	for range samples {
		<-tick.C
		delays := m.takeDelays()
		next := sample{At: time.Since(began)}
		next.PerSecond = float64(len(delays)) / (next.At - previous).Seconds()
		if len(delays) > 0 {
			slices.Sort(delays)
			next.Delay = delays[len(delays)*99/100]
		}
		check(b, pool.QueryRow(ctx, "SELECT pg_database_size(current_database()) / 1e6::float8").Scan(&next.Megabytes))
		all = append(all, next)
		previous = next.At
	}
	return all
}

// waitForTurn waits until a writer may append its next batch. It returns false when ctx has ended.
func (m *meter) waitForTurn(ctx context.Context, began time.Time, rate int) bool {
	for ctx.Err() == nil {
		appended := m.appended.Load()
		isDue := rate == 0 || float64(appended) <= time.Since(began).Seconds()*float64(rate)
		if isDue && appended-m.handled.Load() < maxAhead {
			m.appended.Add(batchSize)
			return true
		}
		select {
		case <-ctx.Done():
		case <-time.After(2 * time.Millisecond):
		}
	}
	return false
}
