package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// This file times one subject: callers append prepared batches while consumers take the events, until all are done or
// the time is up. Every subject runs in this same code, so that their figures can be compared.

// Workload configures one measurement. It ends when all events are done or the time is up. The rate counts the events that
// are done by then.
type Workload struct {
	Events  int           // at most 1,000,000
	Batch   int           // events per Append
	Callers int           // goroutines that append, and as many that consume
	Timeout time.Duration // of the timed part
	Backlog bool          // a cycle consumes only when all is appended
	History int           // events that are processed before the timed part; at most 1,000,000
}

func (w Workload) validate() error {
	switch {
	case w.Events < 1 || w.Events > maxEvents:
		return fmt.Errorf("bench: events must be 1 to %d, not %d", maxEvents, w.Events)
	case w.Batch < 1:
		return fmt.Errorf("bench: batch must be at least 1, not %d", w.Batch)
	case w.Callers < 1:
		return fmt.Errorf("bench: callers must be at least 1, not %d", w.Callers)
	case w.History < 0 || w.History > maxEvents:
		return fmt.Errorf("bench: history must be 0 to %d events, not %d", maxEvents, w.History)
	case w.Timeout <= 0:
		return fmt.Errorf("bench: timeout must be positive, not %v", w.Timeout)
	}
	return nil
}

// Result has the figures of one measurement.
type Result struct {
	Events  int           // done, and confirmed
	Elapsed time.Duration // from the first Append to the last confirmation
	P50     time.Duration // of one Append
	P99     time.Duration
	Allocs  float64 // per event, of the whole process: a server in it counts
	Log     float64 // bytes per event that the store has written ahead; 0 if it does not tell
	Partial bool    // the time was up before all events were done
}

// writesAhead is a Session that tells how much its store has written ahead.
type writesAhead interface {
	LogPosition(ctx context.Context) (int64, error)
}

// PerSecond returns the events per second.
func (r Result) PerSecond() float64 { return float64(r.Events) / r.Elapsed.Seconds() }

// MeasureAppend measures appending alone.
func MeasureAppend(ctx context.Context, subject Subject, w Workload) (Result, error) {
	return measureSubject(ctx, subject, &run{workload: w}, false)
}

// MeasureCycle measures append, delivery and settlement, all going on at once.
// An event counts when it is settled.
func MeasureCycle(ctx context.Context, subject Subject, w Workload) (Result, error) {
	return measureSubject(ctx, subject, &run{workload: w}, true)
}

// measureSubject opens the subject in a directory of its own, runs it under the clock,
// with a consumer or without, and leaves nothing behind.
func measureSubject(ctx context.Context, subject Subject, r *run, cycle bool) (result Result, err error) {
	if err := r.workload.validate(); err != nil {
		return Result{}, err
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("bench: measuring %s: %w", subject.Name(), err)
		}
	}()
	dir, err := os.MkdirTemp("", "rheo-bench-")
	if err != nil {
		return Result{}, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	session, err := subject.Open(ctx, dir)
	if err != nil {
		return Result{}, err
	}
	defer func() { err = errors.Join(err, session.Close()) }()

	if cycle {
		if err := session.Subscribe(ctx); err != nil {
			return Result{}, err
		}
	}
	if past := r.newHistoryRun(); past != nil {
		if err := past.chooseWork(cycle)(ctx, session); err != nil {
			return Result{}, err
		}
	}
	r.makeBatches()
	return r.timeWork(ctx, session, r.chooseWork(cycle))
}

// run is one measurement under way.
type run struct {
	workload Workload
	batches  [][]Event
	handle   func(payload []byte) // what consumers do with an event; nil: nothing

	taken   atomic.Int64 // batches handed to callers
	through atomic.Int64 // events that count: appended or, in a cycle, settled

	mu        sync.Mutex
	latencies []time.Duration // of Append
}

// newHistoryRun returns the run that creates the history of the workload, if it has one.
func (r *run) newHistoryRun() *run {
	if r.workload.History == 0 {
		return nil
	}
	const batch = 500
	past := &run{workload: Workload{Events: r.workload.History, Batch: batch, Callers: 1}}
	past.makeBatches()
	return past
}

func (r *run) makeBatches() {
	r.batches = slices.Collect(slices.Chunk(makeEvents(r.workload.Events), r.workload.Batch))
}

// chooseWork returns the function that the run times.
func (r *run) chooseWork(cycle bool) func(context.Context, Session) error {
	if cycle {
		return r.fullCycle
	}
	return r.appendOnly
}

// timeWork runs drive under the workload's time limit and sums up.
func (r *run) timeWork(ctx context.Context, session Session, drive func(context.Context, Session) error) (Result, error) {
	logBefore, err := logPosition(ctx, session)
	if err != nil {
		return Result{}, err
	}
	runtime.GC() // do not time the garbage of earlier runs
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)

	limited, cancel := context.WithTimeout(ctx, r.workload.Timeout)
	defer cancel()
	start := time.Now()
	err = drive(limited, session)
	elapsed := time.Since(start)
	if ctx.Err() != nil {
		return Result{}, ctx.Err()
	}
	timeUp := err != nil && limited.Err() != nil // the error only says that the time was up
	if err != nil && !timeUp {
		return Result{}, err
	}
	runtime.ReadMemStats(&after)
	events := r.through.Load()
	if events == 0 {
		return Result{}, fmt.Errorf("no event got through in %v: %w", elapsed.Round(time.Millisecond), err)
	}
	logAfter, err := logPosition(ctx, session)
	if err != nil {
		return Result{}, err
	}
	result := Result{Events: int(events), Elapsed: elapsed, Partial: timeUp}
	result.Log = float64(logAfter-logBefore) / float64(events)
	result.P50, result.P99 = findPercentiles(r.latencies)
	result.Allocs = float64(after.Mallocs-before.Mallocs) / float64(events)
	return result, nil
}

func logPosition(ctx context.Context, session Session) (int64, error) {
	if s, ok := session.(writesAhead); ok {
		return s.LogPosition(ctx)
	}
	return 0, nil
}

// appendOnly appends all batches.
func (r *run) appendOnly(ctx context.Context, session Session) error {
	produce := func(ctx context.Context) error { return r.appendBatches(ctx, session, &r.through) }
	return runWorkers(ctx, slices.Repeat([]worker{produce}, r.workload.Callers))
}

// fullCycle appends all batches while as many consumers take the events.
func (r *run) fullCycle(ctx context.Context, session Session) error {
	waiting, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	var appended atomic.Int64
	produce := func(ctx context.Context) error { return r.appendBatches(ctx, session, &appended) }
	consume := func(ctx context.Context) error {
		defer context.AfterFunc(ctx, stopWaiting)() // another worker's failure ends the waiting, too
		return r.consumeEvents(waiting, session, stopWaiting)
	}
	stages := [][]worker{{produce, consume}}
	if r.workload.Backlog {
		stages = [][]worker{{produce}, {consume}}
	}
	for _, workers := range stages {
		if err := runWorkers(ctx, slices.Repeat(workers, r.workload.Callers)); err != nil {
			return err
		}
	}
	return session.Flush(ctx)
}

// appendBatches appends batches until none is left, and adds their events to appended.
func (r *run) appendBatches(ctx context.Context, session Session, appended *atomic.Int64) error {
	var latencies []time.Duration
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.latencies = append(r.latencies, latencies...)
	}()
	for ctx.Err() == nil {
		i := int(r.taken.Add(1)) - 1
		if i >= len(r.batches) {
			return nil
		}
		start := time.Now()
		if err := session.Append(ctx, r.batches[i]); err != nil {
			return err
		}
		latencies = append(latencies, time.Since(start))
		appended.Add(int64(len(r.batches[i])))
	}
	return ctx.Err()
}

// usualFetch is how many events a consumer asks for, however few an append has. It is the default of watermill-sql. A [rheo.Consumer] with
// fast handlers asks for at least as many.
const usualFetch = 100

// consumeEvents takes events until all are settled, and then calls finish, so that
// consumers which still wait for more give up.
func (r *run) consumeEvents(ctx context.Context, session Session, finish func()) error {
	handle := r.handle
	if handle == nil {
		handle = func([]byte) {}
	}
	all := int64(r.workload.Events)
	for r.through.Load() < all {
		n, err := session.Consume(ctx, max(r.workload.Batch, usualFetch), handle)
		if r.through.Add(int64(n)) >= all {
			finish()
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

type worker = func(context.Context) error

// runWorkers runs the workers and returns when all have ended; the first error
// ends them.
func runWorkers(ctx context.Context, workers []worker) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs := make([]error, len(workers))
	var running sync.WaitGroup
	for i, work := range workers {
		running.Go(func() {
			errs[i] = work(ctx)
			if errs[i] != nil {
				cancel()
			}
		})
	}
	running.Wait()
	return errors.Join(errs...)
}

// findPercentiles returns the median and the 99th percentile.
func findPercentiles(d []time.Duration) (p50, p99 time.Duration) {
	if len(d) == 0 {
		return 0, 0
	}
	slices.Sort(d)
	return d[len(d)/2], d[len(d)*99/100]
}
