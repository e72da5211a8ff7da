package bench

import (
	"context"
	"flag"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/riverqueue/river"

	"github.com/rheo-go/rheo"
)

// These benchmarks make one round for each op, so run them with -benchtime 3x. They report the median of the rounds.
var (
	waitingFlag = flag.Int("waiting", 1_000_000, "events that BenchmarkScheduledForLater schedules")
	burstFlag   = flag.Int("burst", 100_000, "events that are due at once in BenchmarkScheduledBurst")
)

const scheduleBatch = 1000

var smallPayload = []byte(`{"customer":"customer-7","order":"o-17","total":12.50}`)

func mustWork(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// onSchedulers runs a benchmark on files, PostgreSQL and Redis.
func onSchedulers(b *testing.B, run func(b *testing.B, subject Subject)) {
	b.Helper()
	for _, subject := range testedSubjects(b) {
		if slices.Contains([]string{"rheo/file", "rheo/postgres-8-by-key", "rheo/redis-8-by-key"}, subject.Name()) {
			b.Run(subject.Name(), func(b *testing.B) { run(b, subject) })
		}
	}
}

func (s *rheoSession) ownStream() *rheo.Stream { return s.stream }

// openStream opens the subject until closeSession is called.
func openStream(b *testing.B, subject Subject) (stream *rheo.Stream, closeSession func()) {
	b.Helper()
	session, err := subject.Open(b.Context(), b.TempDir())
	mustWork(b, err)
	mustWork(b, session.Subscribe(b.Context()))
	return session.(interface{ ownStream() *rheo.Stream }).ownStream(), func() { mustWork(b, session.Close()) }
}

// startConsumer runs a consumer with default options until stop is called.
func startConsumer(b *testing.B, stream *rheo.Stream, handle func(*rheo.Delivery)) (stop func()) {
	b.Helper()
	ctx, cancel := context.WithCancel(b.Context())
	ended := make(chan error, 1)
	go func() {
		ended <- rheo.NewConsumer(stream.Group(rheoGroup), func(_ context.Context, d *rheo.Delivery) error { handle(d); return nil }, nil).Run(ctx)
	}()
	return func() {
		cancel()
		mustWork(b, <-ended)
	}
}

// scheduleMany schedules n events with keys of their own.
func scheduleMany(b *testing.B, stream *rheo.Stream, n int, at func(i int) time.Time) {
	b.Helper()
	for first := 0; first < n; first += scheduleBatch {
		events := make([]rheo.ScheduledEvent, min(scheduleBatch, n-first))
		for i := range events {
			events[i] = rheo.ScheduledEvent{At: at(first + i), Event: rheo.Event{Key: fmt.Sprint("customer-", first+i), Payload: smallPayload}}
		}
		_, err := stream.Schedule(b.Context(), events...)
		mustWork(b, err)
	}
}

func middleOf(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func heapMiB() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // the first one only empties pools
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc) / (1 << 20)
}

// BenchmarkScheduledForLater appends and handles events in two streams in turns. One of them also has a million events for later.
func BenchmarkScheduledForLater(b *testing.B) {
	onSchedulers(b, func(b *testing.B, subject Subject) {
		b.Helper()
		const events, batch = 30_000, 100
		var handled sync.WaitGroup
		without, closeWithout := openStream(b, subject)
		defer closeWithout()
		with, closeWith := openStream(b, subject)
		defer closeWith()
		streams := []*rheo.Stream{without, with}
		defer startConsumer(b, without, func(*rheo.Delivery) { handled.Done() })()
		defer startConsumer(b, with, func(*rheo.Delivery) { handled.Done() })()
		before, later := heapMiB(), time.Now().Add(time.Hour)
		scheduleMany(b, with, *waitingFlag, func(i int) time.Time { return later.Add(time.Duration(i) * time.Second) })
		grown := heapMiB() - before
		var ratios, speeds []float64
		for round := 0; b.Loop(); round++ {
			var took [2]time.Duration
			for _, i := range []int{round % 2, 1 - round%2} {
				handled.Add(events)
				start := time.Now()
				for range events / batch {
					_, err := streams[i].Append(b.Context(), slices.Repeat([]rheo.Event{{Payload: smallPayload}}, batch)...)
					mustWork(b, err)
				}
				handled.Wait()
				took[i] = time.Since(start)
			}
			ratios, speeds = append(ratios, took[0].Seconds()/took[1].Seconds()), append(speeds, events/took[1].Seconds())
		}
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(middleOf(speeds), "events/s")
		b.ReportMetric(middleOf(ratios), "of-speed-without")
		b.ReportMetric(grown, "MiB-more-heap")
	})
}

// BenchmarkScheduledLatency measures from the due time to the handler, while 100 events are due each second. A round takes 6 seconds.
func BenchmarkScheduledLatency(b *testing.B) {
	onSchedulers(b, func(b *testing.B, subject Subject) {
		b.Helper()
		const events, apart = 500, 10 * time.Millisecond
		type arrival struct {
			key string
			at  time.Time
		}
		arrivals := make(chan arrival, events)
		stream, closeSession := openStream(b, subject)
		defer closeSession()
		defer startConsumer(b, stream, func(d *rheo.Delivery) { arrivals <- arrival{d.Key, time.Now()} })()
		var delays []time.Duration
		for b.Loop() {
			first := time.Now().Add(time.Second)
			dueAt := func(i int) time.Time { return first.Add(time.Duration(i) * apart) }
			scheduleMany(b, stream, events, dueAt)
			for range events {
				a, i := <-arrivals, 0
				_, err := fmt.Sscanf(a.key, "customer-%d", &i)
				mustWork(b, err)
				delays = append(delays, a.at.Sub(dueAt(i)))
			}
		}
		slices.Sort(delays)
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(delays[len(delays)/2].Seconds()*1000, "p50-ms")
		b.ReportMetric(delays[len(delays)*99/100].Seconds()*1000, "p99-ms")
	})
}

// burst measures from the first handler to the last one.
type burst struct {
	count atomic.Int64
	first atomic.Pointer[time.Time]
	took  chan time.Duration
}

func (u *burst) handle() {
	switch n := u.count.Add(1); n {
	case 1:
		now := time.Now()
		u.first.Store(&now)
	case int64(*burstFlag):
		u.took <- time.Since(*u.first.Load())
	}
}

func (u *burst) waitForSpeed() float64 { return float64(*burstFlag) / (<-u.took).Seconds() }

// BenchmarkScheduledBurst handles 100,000 events that are due at one moment on PostgreSQL, and as many scheduled jobs of River, in turns.
// It leaves out the time until the first handler, because River looks for due jobs only every 5 seconds.
func BenchmarkScheduledBurst(b *testing.B) {
	subjects := make(map[string]Subject)
	for _, subject := range testedSubjects(b) {
		subjects[subject.Name()] = subject
	}
	var ours, rivers, ratios []float64
	for b.Loop() {
		speed, riverSpeed := runRheoBurst(b, subjects["rheo/postgres-8-by-key"]), runRiverBurst(b, subjects["river"])
		ours, rivers, ratios = append(ours, speed), append(rivers, riverSpeed), append(ratios, speed/riverSpeed)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(middleOf(ours), "events/s")
	b.ReportMetric(middleOf(rivers), "River-jobs/s")
	b.ReportMetric(middleOf(ratios), "times-River")
}

func runRheoBurst(b *testing.B, subject Subject) float64 {
	b.Helper()
	stream, closeSession := openStream(b, subject)
	defer closeSession()
	u, due := &burst{took: make(chan time.Duration, 1)}, time.Now()
	scheduleMany(b, stream, *burstFlag, func(int) time.Time { return due })
	defer startConsumer(b, stream, func(*rheo.Delivery) { u.handle() })()
	return u.waitForSpeed()
}

func runRiverBurst(b *testing.B, subject Subject) float64 {
	b.Helper()
	session, err := subject.Open(b.Context(), "")
	mustWork(b, err)
	defer func() { mustWork(b, session.Close()) }()
	own := session.(*riverSession)
	job := river.InsertManyParams{Args: riverArgs{Payload: smallPayload}, InsertOpts: &river.InsertOpts{ScheduledAt: time.Now()}}
	for first := 0; first < *burstFlag; first += scheduleBatch {
		_, err := own.client.InsertMany(b.Context(), slices.Repeat([]river.InsertManyParams{job}, min(scheduleBatch, *burstFlag-first)))
		mustWork(b, err)
	}
	_, err = own.pool.Exec(b.Context(), "ANALYZE river_job") // as autovacuum would have done while the jobs waited
	mustWork(b, err)
	mustWork(b, session.Subscribe(b.Context()))
	u := &burst{took: make(chan time.Duration, 1)}
	for u.count.Load() < int64(*burstFlag) {
		_, err := session.Consume(b.Context(), scheduleBatch, func([]byte) { u.handle() })
		mustWork(b, err)
	}
	return u.waitForSpeed()
}
