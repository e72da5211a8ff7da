package guides

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

// This file has the code of the section "Overlapping runs" in recurring.md.

func ensureWorkers(ctx context.Context, jobs *rheo.Stream) (*rheo.Group, error) {
	workers, err := jobs.EnsureGroup(ctx, "workers", &rheo.GroupConfig{Ordering: rheo.OrderingNone, MaxPerKey: 1})
	return workers, err
}

func skipOutdated(times rheo.Recurrence, next rheo.Handler) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error {
		if times.Next(d.Timestamp).Before(time.Now()) {
			return nil
		}
		return next(ctx, d)
	}
}

func repeatWithKey(ctx context.Context, jobs *rheo.Stream, times rheo.Recurrence, switchAt time.Time) error {
	untilSwitch, stop := context.WithDeadline(ctx, switchAt)
	defer stop()
	err := jobs.Repeat(untilSwitch, "sync", times, rheo.Event{Type: "sync.due"})
	if err != nil || ctx.Err() != nil {
		return err
	}
	if _, err := jobs.Cancel(ctx, "", "sync"); err != nil { // the stored occurrence without a key
		return err
	}
	return jobs.Repeat(ctx, "sync", times, rheo.Event{Type: "sync.due", Key: "sync"})
}

var everyFiveMinutes = rheo.Every(5 * time.Minute)

// syncFleet runs the processes of a service with a periodic job, and records the job's runs. The simulated time starts at
// midnight.
type syncFleet struct {
	t       *testing.T
	store   rheo.Store
	takes   time.Duration
	wrap    func(rheo.Handler) rheo.Handler
	running sync.WaitGroup

	mu                 sync.Mutex
	minutes            []int // of each run's timestamp, counted from midnight
	atOnce, mostAtOnce int
}

// syncVersion is a release of the service.
type syncVersion struct {
	ensureGroup func(context.Context, *rheo.Stream) (*rheo.Group, error)
	repeat      func(context.Context, *rheo.Stream) error
}

func ensureWith(config *rheo.GroupConfig) func(context.Context, *rheo.Stream) (*rheo.Group, error) {
	return func(ctx context.Context, jobs *rheo.Stream) (*rheo.Group, error) {
		return jobs.EnsureGroup(ctx, "workers", config)
	}
}

func repeatSync(key string) func(context.Context, *rheo.Stream) error {
	return func(ctx context.Context, jobs *rheo.Stream) error {
		return jobs.Repeat(ctx, "sync", everyFiveMinutes, rheo.Event{Type: "sync.due", Key: key})
	}
}

func withSyncFleet(t *testing.T, takes time.Duration, test func(f *syncFleet)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &syncFleet{t: t, store: memstore.New(nil), takes: takes, wrap: func(h rheo.Handler) rheo.Handler { return h }}
		t.Cleanup(f.running.Wait)
		test(f)
	})
}

func (f *syncFleet) start(version syncVersion) (workers *rheo.Group, stop func()) {
	ctx, stop := context.WithCancel(f.t.Context())
	client := rheo.New(f.store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
	jobs, err := client.EnsureStream(ctx, "jobs", &rheo.StreamConfig{Partitions: 4})
	must(f.t, err)
	workers, err = version.ensureGroup(ctx, jobs)
	must(f.t, err)
	f.running.Go(func() { expect(f.t, version.repeat(ctx, jobs), "<nil>") })
	f.running.Go(func() { _ = rheo.NewConsumer(workers, f.wrap(f.handle), nil).Run(ctx) }) // the test's end may cut off a run
	return workers, stop
}

func (f *syncFleet) handle(ctx context.Context, d *rheo.Delivery) error {
	f.mu.Lock()
	f.minutes = append(f.minutes, 60*d.Timestamp.Hour()+d.Timestamp.Minute())
	f.atOnce++
	f.mostAtOnce = max(f.mostAtOnce, f.atOnce)
	f.mu.Unlock()
	select {
	case <-time.After(f.takes):
	case <-ctx.Done():
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.atOnce--
	return nil
}

func (f *syncFleet) describeRuns() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return fmt.Sprint(f.minutes, ", ", f.mostAtOnce, " at once")
}

func TestSlowPeriodicJob(t *testing.T) {
	unordered := ensureWith(&rheo.GroupConfig{Ordering: rheo.OrderingNone})
	for name, c := range map[string]struct {
		version syncVersion
		want    string
	}{
		"no key":      {syncVersion{ensureWorkers, repeatSync("")}, "[5 10 15 20 25 30], 3 at once"},
		"no limit":    {syncVersion{unordered, repeatSync("sync")}, "[5 10 15 20 25 30], 3 at once"},
		"MaxPerKey":   {syncVersion{ensureWorkers, repeatSync("sync")}, "[5 10 15], 1 at once"},
		"the default": {syncVersion{ensureWith(nil), repeatSync("sync")}, "[5 10 15], 1 at once"},
	} {
		t.Run(name, func(t *testing.T) {
			withSyncFleet(t, 12*time.Minute, func(f *syncFleet) {
				f.start(c.version)
				f.start(c.version)
				time.Sleep(32 * time.Minute)
				expect(f.t, f.describeRuns(), c.want)
			})
		})
	}
}

func TestSkipOutdatedOccurrences(t *testing.T) {
	version := syncVersion{ensureWorkers, repeatSync("sync")}
	skip := func(h rheo.Handler) rheo.Handler { return skipOutdated(everyFiveMinutes, h) }
	withSyncFleet(t, 12*time.Minute, func(f *syncFleet) {
		f.wrap = skip
		f.start(version)
		f.start(version)
		time.Sleep(43 * time.Minute)
		expect(f.t, f.describeRuns(), "[5 15 25 40], 1 at once")
	})
	withSyncFleet(t, time.Minute, func(f *syncFleet) {
		f.wrap = skip
		workers, _ := f.start(version)
		time.Sleep(7 * time.Minute)
		must(f.t, workers.Pause(f.t.Context(), "an incident", time.Time{}))
		time.Sleep(time.Hour)
		must(f.t, workers.Resume(f.t.Context()))
		time.Sleep(5 * time.Minute)
		expect(f.t, f.describeRuns(), "[5 65 70], 1 at once")
	})
}

func TestGiveAScheduleAKeyInARollingDeploy(t *testing.T) {
	old := syncVersion{ensureWith(nil), repeatSync("")}
	final := syncVersion{ensureWorkers, repeatSync("sync")}
	// deploy replaces both processes, one after the other, in ten minutes.
	deploy := func(f *syncFleet, stops []func(), version syncVersion) {
		for i, stop := range stops {
			_, stops[i] = f.start(version)
			time.Sleep(5 * time.Minute)
			stop()
		}
	}
	startOld := func(f *syncFleet) []func() {
		_, stopFirst := f.start(old)
		_, stopSecond := f.start(old)
		time.Sleep(7 * time.Minute)
		return []func(){stopFirst, stopSecond}
	}
	withSyncFleet(t, time.Minute, func(f *syncFleet) {
		switchAt := time.Now().Add(32*time.Minute + 30*time.Second)
		switching := syncVersion{ensureWorkers, func(ctx context.Context, jobs *rheo.Stream) error {
			return repeatWithKey(ctx, jobs, everyFiveMinutes, switchAt)
		}}
		stops := startOld(f)
		deploy(f, stops, switching)
		deploy(f, stops, switching) // restarts before the switch
		deploy(f, stops, switching) // and around it
		deploy(f, stops, switching) // and after it
		deploy(f, stops, final)
		expect(f.t, f.describeRuns(), "[5 10 15 20 25 30 35 40 45 50 55], 1 at once")
	})
	// This is the mistake that the guide warns of.
	withSyncFleet(t, time.Minute, func(f *syncFleet) {
		deploy(f, startOld(f), final)
		time.Sleep(10 * time.Minute)
		expect(f.t, f.describeRuns(), "[5 10 10 15 15 20 20 25], 2 at once")
	})
}
