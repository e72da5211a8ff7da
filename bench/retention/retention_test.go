package retention

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/testservers"
)

var (
	duration  = flag.Duration("duration", 20*time.Minute, "how long each system runs")
	keep      = flag.Duration("keep", time.Minute, "how long events are kept")
	rheoRate  = flag.Int("rheo-rate", 0, "events a second for Rheo; 0 means as many as it handles")
	riverRate = flag.Int("river-rate", 0, "events a second for River; 0 means as many as it handles")
	chartFile = flag.String("chart", "", "write a chart to this SVG file")
)

const (
	writers   = 4
	batchSize = 100
	maxAhead  = 10_000 // events that are appended and not handled
	samples   = 40
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(testservers.Main(m)) }

// sample describes one interval of a run.
type sample struct {
	at        time.Duration // the end of the interval, since the start
	perSecond float64       // events that were handled
	delay     time.Duration // from the append to the handler; 99 % of the events had less
	megabytes float64       // of the database
}

// curve is the run of one system.
type curve struct {
	name    string
	samples []sample
}

func BenchmarkRetention(b *testing.B) {
	var curves []curve
	for _, s := range []system{{"Rheo", *rheoRate, startRheo}, {"River", *riverRate, startRiver}} {
		b.Run(s.name, func(b *testing.B) {
			c := curve{s.name, measure(b, s)}
			c.print()
			curves = append(curves, c)
		})
	}
	if *chartFile != "" {
		check(b, os.WriteFile(*chartFile, drawChart(curves), 0o644))
	}
}

func check(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// meter counts the events of a run.
type meter struct {
	appended, handled atomic.Int64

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

func measure(b *testing.B, s system) (all []sample) {
	b.Helper()
	config, err := pgxpool.ParseConfig(testservers.OwnPostgres(b, "fsync=on", "autovacuum_naptime=1min").Database(b))
	check(b, err)
	config.MaxConns = 16
	pool, err := pgxpool.NewWithConfig(b.Context(), config)
	check(b, err)
	b.Cleanup(pool.Close)
	m := new(meter)
	appendBatch := s.start(b, pool, m)

	ctx, stop := context.WithCancel(b.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	began := time.Now()
	for range writers {
		running.Go(func() {
			for m.waitForTurn(ctx, began, s.rate) {
				if err := appendBatch(ctx); err != nil && ctx.Err() == nil {
					b.Error(err)
					return
				}
			}
		})
	}
	tick := time.NewTicker(*duration / samples)
	defer tick.Stop()
	previous := time.Duration(0)
	for range samples {
		<-tick.C
		delays := m.takeDelays()
		next := sample{at: time.Since(began)}
		next.perSecond = float64(len(delays)) / (next.at - previous).Seconds()
		if len(delays) > 0 {
			slices.Sort(delays)
			next.delay = delays[len(delays)*99/100]
		}
		check(b, pool.QueryRow(ctx, "SELECT pg_database_size(current_database()) / 1e6::float8").Scan(&next.megabytes))
		all = append(all, next)
		previous = next.at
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

// print prints a line for each quarter of the run.
func (c curve) print() {
	fmt.Printf("\n%-6s %8s %10s %14s %8s\n", c.name, "until", "events/s", "worst p99", "MB")
	var rates []float64
	for quarter := range slices.Chunk(c.samples, samples/4) {
		var rate float64
		var delay time.Duration
		for _, s := range quarter {
			rate += s.perSecond / float64(len(quarter))
			delay = max(delay, s.delay)
		}
		last := quarter[len(quarter)-1]
		fmt.Printf("%-6s %8v %10.0f %14v %8.0f\n", "", last.at.Round(time.Second), rate, delay.Round(time.Millisecond), last.megabytes)
		rates = append(rates, rate)
	}
	fmt.Printf("The last quarter has %.2f of the throughput of the first.\n\n", rates[len(rates)-1]/rates[0])
}
