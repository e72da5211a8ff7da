package jobstest_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/jobs"
)

// addMany inserts jobs with keys of their own, whose arguments are their priority.
func (m *mailer) addMany(count int, priority jobs.Priority) {
	m.t.Helper()
	requests := make([]jobs.Request, count)
	for i := range requests {
		requests[i].Event = jobs.WithPriority(Export.New(fmt.Sprint("customer-", i), string(priority)), priority)
	}
	_, err := m.InsertMany(m.t.Context(), requests)
	must(m.t, err)
}

// workLog records the jobs that start, and how many run at once.
type workLog struct {
	mu            sync.Mutex
	started       []string // their arguments
	running, peak int
}

// workFor returns a handler that takes the given time.
func (l *workLog) workFor(duration time.Duration, result error) work {
	return func(ctx context.Context, _ *rheo.Delivery, args string) error {
		l.mu.Lock()
		l.started = append(l.started, args)
		l.running++
		l.peak = max(l.peak, l.running)
		l.mu.Unlock()
		select {
		case <-time.After(duration):
		case <-ctx.Done():
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.running--
		return result
	}
}

// String describes the order of the starts, as in "2 high, 3 low".
func (l *workLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var parts []string
	for rest := l.started; len(rest) > 0; {
		n := slices.IndexFunc(rest, func(args string) bool { return args != rest[0] })
		if n < 0 {
			n = len(rest)
		}
		parts = append(parts, fmt.Sprint(n, " ", rest[0]))
		rest = rest[n:]
	}
	return strings.Join(parts, ", ")
}

func TestUrgentJobStartsBehindABacklog(t *testing.T) {
	tier.Ordinary(t)
	for name, c := range map[string]struct {
		config rheo.GroupConfig
		result error
	}{
		"plain":   {},
		"limited": {config: rheo.GroupConfig{Rate: rheo.Rate{Events: 100, Per: time.Second}}},
		"failing": {result: errBusy},
	} {
		t.Run(name, func(t *testing.T) {
			inFakeTime(t, func(b *testbed) {
				m := b.openMailer(jobs.High, jobs.Low)
				m.configure("mail:low", &c.config)
				m.addMany(2500, jobs.Low)
				log := new(workLog)
				starts := make(chan time.Time, 1)
				m.start(m.route(log.workFor(10*time.Millisecond, c.result), func(context.Context, *rheo.Delivery, string) error {
					starts <- time.Now()
					return nil
				}), nil)
				for _, priority := range []jobs.Priority{jobs.High, jobs.Normal, jobs.High} {
					passTime(403 * time.Millisecond)
					insertedAt := time.Now()
					m.add(jobs.WithPriority(Import.New("customer-1", ""), priority))
					if wait := receive(b.t, starts).Sub(insertedAt); wait > 100*time.Millisecond {
						b.t.Errorf("a job of %s priority has waited %v", priority, wait)
					}
				}
				expectText(b.t, log.String(), " low")
			})
		})
	}
}

// Long jobs aren't prefetched, so the classes must fetch in the order of their priorities. A drain must not mistake the
// wait of the other classes for their end.
func TestClassesShareTheWorkersInOrder(t *testing.T) {
	for _, duration := range []time.Duration{time.Millisecond, 50 * time.Millisecond, 5 * time.Second} {
		for _, concurrency := range []int{1, 3} {
			inFakeTime(t, func(b *testbed) {
				m := b.openMailer(jobs.High, jobs.Low)
				m.addMany(9, jobs.Low)
				m.addMany(9, jobs.Normal)
				m.addMany(9, jobs.High)
				log := new(workLog)
				start := time.Now()
				options := &rheo.ConsumerOptions{Concurrency: concurrency, HandlerTimeout: duration + time.Millisecond, IgnoreOutages: true}
				result := m.drain(m.route(func(ctx context.Context, d *rheo.Delivery, args string) error {
					_ = log.workFor(duration, nil)(ctx, d, args)
					return ctx.Err()
				}, succeed), options)
				got := fmt.Sprint(duration, ": ", log, "; ", log.peak, " at once; ", result.Finished, " finished, ", result.Failed, " failed")
				expect(b.t, got, fmt.Sprint(duration, ": 9 high, 9 normal, 9 low; ", concurrency, " at once; 27 finished, 0 failed"))
				if idle := time.Since(start) - 27*duration/time.Duration(concurrency); idle > time.Second {
					b.t.Errorf("%d workers with jobs of %v have been idle for %v", concurrency, duration, idle)
				}
			})
		}
	}
}

func TestLimitedClassGetsItsWorkersAndLeavesTheRest(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer(jobs.High, jobs.Low)
		m.configure("mail:high", &rheo.GroupConfig{MaxConcurrent: 2})
		m.addMany(200, jobs.Low)
		var high, low workLog
		m.start(m.route(func(ctx context.Context, d *rheo.Delivery, args string) error {
			if args == "high" {
				return high.workFor(time.Second, nil)(ctx, d, args)
			}
			return low.workFor(time.Second, nil)(ctx, d, args)
		}, succeed), &rheo.ConsumerOptions{Concurrency: 5})
		passTime(2500 * time.Millisecond)
		m.addMany(20, jobs.High)
		passTime(20 * time.Second)
		expect(b.t, fmt.Sprint(&high, ", ", high.peak, " at once"), "20 high, 2 at once")
		if total := len(high.started) + len(low.started); total < 105 {
			b.t.Errorf("five workers have started %d jobs of a second in 22.5 seconds", total)
		}
	})
}

func TestBusyProcessLeavesJobsToAnIdleOne(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		var busyLog, idleLog workLog
		busy := b.openMailer(jobs.High, jobs.Low)
		busy.addMany(2, jobs.Normal)
		busy.start(busy.route(busyLog.workFor(time.Hour, nil), succeed), &rheo.ConsumerOptions{Concurrency: 2, StopTimeout: time.Millisecond})
		waitFor(b.t, "2 normal", busyLog.String)
		busy.addMany(3, jobs.High)
		busy.addMany(3, jobs.Low)
		passTime(3 * time.Second)
		for _, stream := range []string{"mail:high", "mail:low"} {
			info, err := busy.client.Stream(stream).Group("workers").Info(b.t.Context())
			must(b.t, err)
			expect(b.t, info.InFlight, 0)
		}
		idle := b.openMailer()
		idle.start(idle.route(idleLog.workFor(time.Millisecond, nil), succeed), &rheo.ConsumerOptions{Concurrency: 1})
		waitFor(b.t, "3 high, 3 low", idleLog.String)
	})
}

func TestDiagnosisExplainsAStarvedClass(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		m := b.openMailer(jobs.High, jobs.Low)
		m.addMany(100, jobs.High)
		m.addMany(20, jobs.Low)
		m.start(m.route(new(workLog).workFor(time.Second, nil), succeed), &rheo.ConsumerOptions{Concurrency: 1})
		passTime(50 * time.Second)
		info, err := m.client.Stream("mail:low").Group("workers").Info(b.t.Context())
		must(b.t, err)
		states, err := diagnosis.Reader{Client: m.client}.Read(b.t.Context(), info)
		must(b.t, err)
		var summaries []string
		for _, finding := range diagnosis.Diagnose(&states[0]).Findings {
			summaries = append(summaries, finding.Summary)
		}
		expect(b.t, fmt.Sprint(summaries), "[is sharing its workers with jobs of other priorities]")
	})
}

func TestWorkerFollowsTheClassesOfOtherProcesses(t *testing.T) {
	inFakeTime(t, func(b *testbed) {
		old := b.openMailer()
		consumer := old.NewConsumer(old.route(succeed, succeed), nil)
		ctx, stop := context.WithCancel(b.t.Context())
		ended := make(chan error, 1)
		go func() { ended <- consumer.Run(ctx) }()
		synctest.Wait()
		newer := b.openMailer(jobs.High)
		newer.awaitStatus(newer.add(jobs.WithPriority(Export.New("", ""), jobs.High)), jobs.Succeeded)

		must(b.t, newer.client.Stream("mail:high").Delete(ctx))
		passTime(time.Minute)
		old.awaitStatus(old.add(Export.New("", "")), jobs.Succeeded)
		must(b.t, consumer.Health().Err)
		expect(b.t, consumer.Health().Stream, "mail")
		stop()
		must(b.t, <-ended)
		expectError(b.t, consumer.Health().Err, rheo.ErrClosed, "")
	})
}

func TestUniquenessCoversAllClasses(t *testing.T) {
	onEachDatabase(t, func(b *testbed) {
		t := b.t
		m := b.openMailer(jobs.High, jobs.Low)
		low := m.add(jobs.WithPriority(unique("alice"), jobs.Low))
		expect(t, m.add(unique("alice")), low)
		expect(t, m.add(jobs.WithPriority(unique("alice"), jobs.High)), low)

		var running atomic.Int64
		mayEnd := make(chan struct{})
		m.start(m.route(func(ctx context.Context, d *rheo.Delivery, _ string) error {
			expect(t, running.Add(1), 1)
			defer running.Add(-1)
			if d.ID != low {
				return nil
			}
			<-ctx.Done()
			<-mayEnd
			return ctx.Err()
		}, succeed), nil)
		m.awaitStatus(low, jobs.Running)
		_, err := m.CancelKey(t.Context(), "alice")
		must(t, err)
		high := m.add(jobs.WithPriority(unique("alice"), jobs.High))
		waitFor(t, "1", func() string { // it has been delivered, and waits for its twin
			info, err := m.client.Stream("mail:high").Group("workers").Info(t.Context())
			must(t, err)
			return fmt.Sprint(info.Retrying)
		})
		close(mayEnd)
		m.awaitStatus(high, jobs.Succeeded)
	})
}

func TestFindingAndErasingCoverAllClasses(t *testing.T) {
	onAnyDatabase(t, func(b *testbed) {
		t := b.t
		ctx := t.Context()
		m := b.openMailer(jobs.High, jobs.Low)
		for _, priority := range []jobs.Priority{jobs.High, jobs.Normal, jobs.Low} {
			m.addMany(3, priority)
		}
		count := func(stream string) string {
			counts, err := b.admin().Count(ctx, jobs.Filter{Streams: []string{stream}}, 0)
			must(t, err)
			return fmt.Sprint(counts[jobs.Queued], " queued, ", counts[jobs.Cancelled], " cancelled")
		}
		expect(t, count("mail"), "9 queued, 0 cancelled")
		expect(t, count("mail:low"), "3 queued, 0 cancelled")

		stream := b.group.Stream().Client().Stream("mail") // of a process that knows of no priorities
		erased, err := stream.Erase(ctx, rheo.Filter{Where: []rheo.Condition{{Field: "sequence", Op: "=", Value: 1}}})
		must(t, err)
		expect(t, erased, 1)
		erased, err = stream.EraseKeys(ctx, "customer-1")
		must(t, err)
		expect(t, erased, 3)
		erased, err = m.EraseKeys(ctx, "customer-2")
		must(t, err)
		expect(t, erased, 3)
		expect(t, count("mail"), "2 queued, 7 cancelled")
		expect(t, b.count("rheo_jobs WHERE job_key <> ''"), 2)

		for _, class := range []string{"mail:high", "mail:low"} {
			expectError(t, stream.Delete(ctx), rheo.ErrConflict, class)
			must(t, m.client.Stream(class).Delete(ctx))
		}
		must(t, stream.Delete(ctx))
		expect(t, b.count("rheo_jobs"), 0)
	})
}
