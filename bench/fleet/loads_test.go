package fleet

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The loads.
const (
	backlog = "backlog" // more events wait than the handlers can do; the result is events a second
	trickle = "trickle" // 20 events a second; the result is the median time until a handler begins
	live    = "live"    // the same with 500 events a second, in appends of 25; the flag -burst changes both
	flow    = "flow"    // the same with 1,000 events a second, in appends of 50
	single  = "single"  // the same with 100 events a second at random times; on PostgreSQL, each in a transaction
	light   = "light"   // the same with 30 events a second, none in a transaction
	rare    = "rare"    // one event a second; the result is the round trips for each, without those of idle time
	slow    = "slow"    // the last 400 events of a backlog take 2 s each; the result is the time for these, at best 4 s
)

const (
	handlers = 10 // in each process
	meanWork = 100 * time.Millisecond
)

// passTime is for the work of a handler, and for periods that are measured. Nothing waits for a condition with it.
func passTime(d time.Duration) { <-time.After(d) }

type result struct {
	value           float64
	unit            string
	p99             float64 // of a latency
	tripsPerEvent   float64
	walPerEvent     float64 // the bytes that PostgreSQL has logged, also for the append
	cpuPerEvent     float64 // of the database, in ms
	twice, warnings int
}

// possibleRate returns how many events a second the handlers could do. BEGIN and COMMIT are a part of a handler's time.
func (s scene) possibleRate() float64 {
	each := meanWork
	if s.has(inTx) {
		each += 4 * s.delay
	}
	return float64(s.processes*handlers) / each.Seconds()
}

func (s scene) run(tb testing.TB, running *servers) result {
	tb.Helper()
	switch s.load {
	case backlog:
		return s.runBacklog(tb, running)
	case trickle:
		return s.runLive(tb, running, 1, spreadAppends())
	case rare:
		return s.runRare(tb, running)
	case live:
		return s.runLive(tb, running, *burst, spreadAppends())
	case flow:
		return s.runLive(tb, running, 50, spreadAppends())
	case single:
		return s.runLive(tb, running, 1, drawArrivals(100))
	case light:
		return s.runLive(tb, running, 1, drawArrivals(30))
	}
	return s.runSlow(tb, running)
}

func (s scene) runBacklog(tb testing.TB, running *servers) result {
	tb.Helper()
	const warmUp, measured = 5 * time.Second, 5 * time.Second
	f := startFleet(tb, s, running, int(1.5*s.possibleRate()*(warmUp+measured).Seconds()))
	passTime(warmUp)
	began := time.Now()
	handledBefore := f.work.count()
	tripsBefore := f.proxy.Trips()
	passTime(measured)
	handled := float64(f.work.count() - handledBefore)
	trips := float64(f.proxy.Trips() - tripsBefore)
	return f.stop(result{value: handled / time.Since(began).Seconds(), unit: "events/s", tripsPerEvent: trips / handled})
}

// spreadAppends returns the times of 20 appends a second.
func spreadAppends() (times []time.Duration) {
	const interval = 50 * time.Millisecond
	for n := range 180 {
		times = append(times, time.Duration(n)*interval+rand.N(interval))
	}
	return times
}

// drawArrivals returns the times of so many appends a second that do not depend on each other.
func drawArrivals(perSecond int) (times []time.Duration) {
	for range 9 * perSecond {
		times = append(times, rand.N(9*time.Second))
	}
	slices.Sort(times)
	return times
}

// runLive appends at these times, from beside the database. The first third is not measured.
func (s scene) runLive(tb testing.TB, running *servers, size int, times []time.Duration) result {
	tb.Helper()
	appends := len(times)
	warmUp := appends / 3
	f := startFleet(tb, s, running, 0)
	began := time.Now().Add(500 * time.Millisecond)
	var tripsBefore, walBefore int64
	var cpuBefore time.Duration
	for n, at := range times {
		passTime(time.Until(began.Add(at)))
		if n == warmUp {
			tripsBefore = f.proxy.Trips()
			walBefore = f.countWAL()
			cpuBefore = f.measureCPU()
		}
		if n >= warmUp {
			f.work.noteAppend(n*size, size)
		}
		f.publish(n*size, size)
	}
	f.work.waitFor(tb, appends*size)
	trips := float64(f.proxy.Trips() - tripsBefore)
	events := float64((appends - warmUp) * size)
	waits := f.work.listWaits()
	return f.stop(result{
		value: quantile(waits, 0.5), unit: "ms", p99: quantile(waits, 0.99),
		tripsPerEvent: trips / events, walPerEvent: float64(f.countWAL()-walBefore) / events,
		cpuPerEvent: (f.measureCPU() - cpuBefore).Seconds() * 1000 / events,
	})
}

func (s scene) runRare(tb testing.TB, running *servers) result {
	tb.Helper()
	const (
		warmUp   = 6
		measured = 9 // seconds; a multiple of all intervals of polls
	)
	f := startFleet(tb, s, running, 0)
	appendEachSecond := func(first, count int) {
		for n := range count {
			f.publish(first+n, 1)
			passTime(time.Second)
		}
	}
	passTime(time.Second)
	appendEachSecond(0, warmUp)
	passTime(3 * time.Second)
	beforeIdle := f.proxy.Trips()
	passTime(measured * time.Second)
	beforeEvents := f.proxy.Trips()
	appendEachSecond(warmUp, measured)
	idle := float64(beforeEvents-beforeIdle) / measured
	trips := float64(f.proxy.Trips()-beforeEvents) / measured
	f.work.waitFor(tb, warmUp+measured)
	return f.stop(result{value: trips - idle, unit: "trips", tripsPerEvent: trips})
}

func (s scene) runSlow(tb testing.TB, running *servers) result {
	tb.Helper()
	const events = firstSlow + 400
	f := startFleet(tb, s, running, events)
	f.work.waitFor(tb, events)
	took := time.Since(*f.work.slowSince.Load())
	return f.stop(result{value: float64(took.Milliseconds()), unit: "ms", tripsPerEvent: float64(f.proxy.Trips()) / events})
}

const firstSlow = 8000

// work has the handler of all processes, and notes its calls. Events are numbered from 0.
type work struct {
	turnsSlow bool
	slowSince atomic.Pointer[time.Time]

	mu       sync.Mutex
	handled  map[int]bool
	twice    int
	appended map[int]time.Time
	waits    []float64 // in ms
}

func (w *work) handle(number int) {
	began := time.Now()
	duration := meanWork/2 + rand.N(meanWork)
	if w.turnsSlow && number >= firstSlow {
		duration = 2 * time.Second
		w.slowSince.CompareAndSwap(nil, &began)
	}
	passTime(duration)

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.handled[number] {
		w.twice++
	}
	w.handled[number] = true
	appended, isMeasured := w.appended[number]
	if isMeasured {
		w.waits = append(w.waits, began.Sub(appended).Seconds()*1000)
	}
}

func (w *work) noteAppend(first, count int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range count {
		w.appended[first+i] = time.Now()
	}
}

func (w *work) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.handled)
}

func (w *work) listWaits() []float64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.waits
}

func (w *work) waitFor(tb testing.TB, events int) {
	tb.Helper()
	limit := time.After(3 * time.Minute)
	for poll := time.Tick(5 * time.Millisecond); w.count() < events; {
		select {
		case <-poll:
		case <-limit:
			tb.Fatalf("%d of %d events were handled", w.count(), events)
		}
	}
}

// fleet has the processes of a scene.
type fleet struct {
	system
	work     *work
	warnings *warningCounter
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

// startFleet appends a backlog, connects all processes, and starts them at once.
func startFleet(tb testing.TB, s scene, running *servers, events int) *fleet {
	tb.Helper()
	f := &fleet{
		work:     &work{turnsSlow: s.load == slow, handled: make(map[int]bool), appended: make(map[int]time.Time)},
		warnings: new(warningCounter),
	}
	f.system = running.prepare(tb, s, slog.New(f.warnings), f.work.handle)
	for first := 0; first < events; first += 5000 {
		f.publish(first, min(5000, events-first))
	}
	var processes []process
	for range s.processes {
		processes = append(processes, f.connect())
	}
	f.warnings.count.Store(0)
	f.proxy.SetDelay(s.delay)
	ctx, cancel := context.WithCancel(tb.Context())
	f.cancel = cancel
	tb.Cleanup(func() { f.stop(result{}) })
	for _, run := range processes {
		f.running.Go(func() {
			if err := run(ctx); err != nil {
				tb.Error(err)
			}
		})
	}
	return f
}

// stop ends the processes, and adds to the result what must not happen.
func (f *fleet) stop(r result) result {
	r.warnings = int(f.warnings.count.Load())
	f.proxy.SetDelay(0)
	f.cancel()
	f.running.Wait()
	r.twice = f.work.twice
	return r
}

// warningCounter counts what would be logged as a warning or an error, such as a call that has timed out.
type warningCounter struct{ count atomic.Int64 }

func (*warningCounter) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }
func (w *warningCounter) WithAttrs([]slog.Attr) slog.Handler         { return w }
func (w *warningCounter) WithGroup(string) slog.Handler              { return w }

func (w *warningCounter) Handle(context.Context, slog.Record) error {
	w.count.Add(1)
	return nil
}
