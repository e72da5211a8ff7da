package consumer

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// drainBed plays the run of a drain, whose backlog has 100 events in each of two partitions.
type drainBed struct {
	*testbed
	d *Drain

	hasLimit, hasTrouble bool
	retried              []store.Range // of partition 0
}

func (b *drainBed) readPartitions(context.Context) []PartitionInfo { return nil }
func (b *drainBed) isLimited() bool                                { return b.hasLimit }
func (b *drainBed) hasIncident() bool                              { return b.hasTrouble }

func (b *drainBed) retryNow(_ context.Context, ranges map[int][]store.Range) error {
	b.retried = append(b.retried, ranges[0]...)
	return nil
}

// withDrain runs a test with a DrainWait of a minute, and a deadline in an hour.
func withDrain(t *testing.T, config GroupConfig, test func(b *drainBed)) {
	t.Helper()
	withConsumer(t, config, func(consumer *testbed) {
		ctx, cancel := context.WithTimeout(consumer.t.Context(), time.Hour)
		defer cancel()
		b := &drainBed{testbed: consumer, d: consumer.MakeDrain(ctx, time.Minute, nil)}
		b.Health.reset(nil)
		b.d.owner = b
		b.d.adoptBacklog(Backlog{Ends: []int64{100, 100}}, nil)
		test(b)
	})
}

// measureEnd takes the drain's steps without further fetches, and returns when it ends, or an hour.
func (b *drainBed) measureEnd() time.Duration {
	began := time.Now()
	for time.Since(began) < time.Hour {
		next := waitFor{until: began.Add(time.Hour)}
		step := b.d.takeStep(b.t.Context(), &next)
		if step == drainIsOver {
			break
		}
		if step == drainGoesOn {
			time.Sleep(time.Until(next.until))
		}
	}
	return time.Since(began)
}

func (b *drainBed) decide(l *lease.Lease, decision lease.Decision) {
	b.d.noteDecisions([]lease.Settlement{{Lease: l, Decision: decision}})
}

func TestDrainEndsAfterAFetchWithoutEvents(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		report  store.FetchReport
		prepare func(b *drainBed)
		want    time.Duration
	}{
		"nothing left":       {},
		"skipped events":     {report: store.FetchReport{Skipped: 1}, want: drainIdleTime},
		"new dead letters":   {report: store.FetchReport{Dead: make([]store.DeadRange, 1)}, want: drainIdleTime},
		"an incident":        {prepare: func(b *drainBed) { b.hasTrouble = true }, want: drainProbeTime},
		"a suspect":          {prepare: func(b *drainBed) { b.isolation.noteFound() }, want: time.Hour},
		"an event in flight": {prepare: func(b *drainBed) { b.giveLeases(1) }, want: time.Hour},
		"a short throttle": {want: 30*time.Second + 2*throttleMargin, prepare: func(b *drainBed) {
			b.d.throttles.noteStored([]time.Time{time.Now().Add(30 * time.Second), time.Now().Add(time.Hour)})
		}},
		"a long throttle of the group": {report: store.FetchReport{Skipped: 1}, prepare: func(b *drainBed) {
			b.decide(&lease.Lease{}, lease.Decision{Outcome: store.Release, IsThrottle: true, Delay: time.Hour})
		}},
		"an event that waits for its rate": {want: time.Minute, prepare: func(b *drainBed) {
			b.hasLimit = true
			b.giveLeases(1)
		}},
	} {
		withDrain(t, GroupConfig{}, func(b *drainBed) {
			if test.prepare != nil {
				test.prepare(b)
			}
			b.d.beginFetch()
			b.d.noteFetch(nil, &test.report)
			if got := b.measureEnd(); got != test.want {
				b.t.Errorf("with %s, it ends after %v, want %v", name, got, test.want)
			}
		})
	}
}

func TestDrainFetchesOnceAfterAThrottle(t *testing.T) {
	t.Parallel()
	withDrain(t, GroupConfig{}, func(b *drainBed) {
		b.d.throttles.await(time.Now().Add(time.Second))
		next := waitFor{}
		b.d.takeStep(b.t.Context(), &next)
		if wait := time.Until(next.until); wait != time.Second+throttleMargin {
			b.t.Errorf("it waits %v", wait)
		}
		time.Sleep(time.Until(next.until))
		for _, want := range []drainStep{drainNeedsFetch, drainGoesOn} {
			if step := b.d.takeStep(b.t.Context(), &waitFor{}); step != want {
				b.t.Errorf("the step is %d, want %d", step, want)
			}
		}
	})
}

func TestDrainOwesTheNextStepOfAJob(t *testing.T) {
	t.Parallel()
	withDrain(t, GroupConfig{}, func(b *drainBed) {
		l := b.prepareEvents(1)[0]
		b.decide(l, lease.Decision{Outcome: store.Release, Continues: true})
		if !b.d.isOwed(l) {
			b.t.Error("the drain may end after the first step")
		}
	})
}

func TestDrainOwesNothingBehindAFailedEvent(t *testing.T) {
	t.Parallel()
	withDrain(t, GroupConfig{Ordering: byPartition}, func(b *drainBed) {
		leases := b.prepareEvents(2)
		b.decide(leases[0], lease.Decision{Outcome: store.Retry})
		b.d.noteFetch(b.group.events, &store.FetchReport{})
		if b.d.isOwed(leases[1]) {
			b.t.Error("retries of the first event would keep the drain running")
		}
	})
}

func TestLullEndsAPartitionOnceAllEventsHadTheirTurn(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		firstCursor int64
		prepare     func(b *drainBed)
		want        bool
	}{
		"only new events were skipped":  {firstCursor: 100, want: true},
		"the backlog was being skipped": {firstCursor: 50},
		"no probe has had its time":     {firstCursor: 100, prepare: func(b *drainBed) { b.hasTrouble = true }},
		"a key is throttled":            {firstCursor: 100, prepare: func(b *drainBed) { b.d.throttles.await(time.Now()) }},
	} {
		withDrain(t, GroupConfig{}, func(b *drainBed) {
			if test.prepare != nil {
				test.prepare(b)
			}
			b.d.isDone(&PartitionInfo{Cursor: test.firstCursor, Open: 1})
			if got := b.d.isDone(&PartitionInfo{Cursor: 200, Open: 1}); got != test.want {
				b.t.Errorf("%s: done is %v", name, got)
			}
		})
	}
}

func TestDrainPrefersLeftoversOnlyAtItsStart(t *testing.T) {
	t.Parallel()
	withDrain(t, GroupConfig{}, func(b *drainBed) {
		b.d.leftovers = leftovers{0: 50}
		b.fetch(breaker.AsUsual)
		if b.d.isEmpty {
			b.t.Error("a fetch from one partition may end the drain")
		}
		b.d.leftovers = leftovers{0: 50}
		b.prepareEvents(1)
		b.fetch(breaker.AsUsual)
		time.Sleep(time.Second)
		b.fetch(breaker.AsUsual)
		if b.group.request.OpenFirst {
			b.t.Error("the leftovers still hold up the other partitions")
		}
	})
}

func TestInterruptedCallFailsOnlyAfterAWholeRun(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		firstEventsAt, callAt time.Duration
		want                  bool
	}{
		{callAt: 5 * time.Second, want: true}, // within StopTimeout
		{callAt: time.Minute},
		{firstEventsAt: 10 * time.Minute, want: true},
		{firstEventsAt: 50 * time.Minute},
	} {
		withDrain(t, GroupConfig{}, func(b *drainBed) {
			leases := b.prepareEvents(1)
			time.Sleep(test.firstEventsAt)
			b.d.postponeOverruns([][]*lease.Lease{leases})
			time.Sleep(test.callAt)
			leases[0].BeginWork(nil)
			time.Sleep(time.Hour)
			if got := b.d.hasOutlasted(leases[0], 10*time.Second); got != test.want {
				b.t.Errorf("%+v: got %v", test, got)
			}
		})
	}
}

func TestDrainResumesTheOverrunWithTheFewestAttempts(t *testing.T) {
	t.Parallel()
	withDrain(t, GroupConfig{}, func(b *drainBed) {
		leases := b.giveLeases(2)
		for i, l := range leases {
			l.StoredText = reasonOverrun
			l.Event.Attempt = 5 - i
		}
		b.d.postponeOverruns(slices.Collect(slices.Chunk(leases, 1)))
		b.d.resumeOverruns(b.t.Context())
		if !slices.Equal(b.retried, store.ExtendRanges(nil, 2)) {
			b.t.Errorf("it resumes %v, want the second event", b.retried)
		}
	})
}

func TestDrainWaitsForTheStoreUntilItsDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		recovery := time.Now().Add(2 * drainRetryTime)
		calls := DrainCalls{Logger: slog.New(slog.DiscardHandler), until: recovery.Add(time.Minute)}
		err := calls.Call(t.Context(), func(context.Context) error {
			if time.Now().Before(recovery) {
				return errkind.ErrUnavailable
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}
