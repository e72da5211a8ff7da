package diagnosis_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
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
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// These tests run real consumers in simulated time, in the shapes that the generated incidents lack.

// watchedStore counts the writes of timelines, and can lose the timelines and the handler statistics.
type watchedStore struct {
	*memstore.Store
	losesEvidence bool
	writes        atomic.Int64
	hasKey        atomic.Bool
	isCut         atomic.Bool // the next fetch fails

	fetchTime time.Duration
	fullSince time.Time
}

func (w *watchedStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	if w.isCut.Swap(false) {
		return nil, store.FetchReport{}, rheo.ErrUnavailable
	}
	time.Sleep(w.fetchTime)
	return w.Store.Fetch(ctx, r)
}

func (w *watchedStore) SwapLimits(ctx context.Context, g store.LimitGroup, swaps []store.LimitSwap) ([]bool, error) {
	if g != (store.LimitGroup{}) {
		return w.Store.SwapLimits(ctx, g, swaps)
	}
	if w.losesEvidence {
		return nil, rheo.ErrNotFound
	}
	stored, err := w.Store.SwapLimits(ctx, g, swaps)
	if err == nil && stored[0] {
		w.writes.Add(1)
		w.hasKey.CompareAndSwap(false, strings.Contains(swaps[0].Value, "acme"))
	}
	return stored, err
}

func (w *watchedStore) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	w.hasKey.CompareAndSwap(false, strings.Contains(value, "acme"))
	if w.losesEvidence {
		value = strings.Replace(value, `"activity"`, `"partial":true,"unknown"`, 1)
	}
	return w.Store.SaveHeartbeat(ctx, id, value)
}

type service struct {
	*testing.T
	store   *watchedStore
	group   *rheo.Group
	running sync.WaitGroup
	started int
}

func simulate(t *testing.T, name string, config rheo.GroupConfig, play func(*service)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			s := &service{T: t, store: &watchedStore{Store: memstore.New(nil)}}
			t.Cleanup(s.running.Wait)
			stream, err := s.newClient().EnsureStream(t.Context(), "orders", nil)
			s.must(err)
			config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
			s.group, err = stream.EnsureGroup(t.Context(), "billing", &config)
			s.must(err)
			play(s)
		})
	})
}

func (s *service) must(err error) {
	if err != nil && s.Context().Err() == nil {
		s.Error(err)
	}
}

func (s *service) newClient() *rheo.Client {
	name := fmt.Sprint("worker-", s.started)
	s.started++
	return rheo.New(s.store, &rheo.Options{ProcessName: name, Build: "abc123", Logger: slog.New(slog.DiscardHandler)})
}

func (s *service) newConsumer(handler rheo.Handler, options *rheo.ConsumerOptions) *rheo.Consumer {
	return rheo.NewConsumer(s.newClient().Stream("orders").Group("billing"), handler, options)
}

func (s *service) start(handler rheo.Handler, options *rheo.ConsumerOptions) (stop func()) {
	ctx, stop := context.WithCancel(s.Context())
	consumer := s.newConsumer(handler, options)
	s.running.Go(func() { s.must(consumer.Run(ctx)) })
	return stop
}

func (s *service) drain(handler rheo.Handler) {
	_, err := s.newConsumer(handler, nil).Drain(s.Context())
	s.must(err)
}

func (s *service) add(n int, key string) {
	_, err := s.group.Stream().Append(s.Context(), slices.Repeat([]rheo.Event{{Key: key}}, n)...)
	s.must(err)
}

// feed appends an event for each key every five seconds.
func (s *service) feed(keys ...string) {
	s.running.Go(func() {
		for take(5*time.Second, nil)(s.Context(), nil) == nil {
			for _, key := range keys {
				s.add(1, key)
			}
		}
	})
}

func (s *service) read(history *diagnosis.History) *diagnosis.State {
	info, err := s.group.Info(s.Context())
	s.must(err)
	states, err := diagnosis.Reader{Client: s.group.Stream().Client(), History: history}.Read(s.Context(), info)
	s.must(err)
	return &states[0]
}

// expect waits, and then reads the group as a command does. It checks the verdict, and parts of the report's JSON.
func (s *service) expect(after time.Duration, verdict diagnosis.Severity, parts ...string) diagnosis.Report {
	s.Helper()
	time.Sleep(after + 7*time.Millisecond)
	history := new(diagnosis.History)
	state := s.read(history)
	if state.NeedsTrend() {
		time.Sleep(3 * time.Second)
		state = s.read(history)
	}
	report := diagnosis.Diagnose(state)
	text, err := json.Marshal(report)
	s.must(err)
	isMissing := func(part string) bool { return !strings.Contains(string(text), part) }
	if report.Verdict != verdict || slices.ContainsFunc(parts, isMissing) {
		s.Errorf("got %s, want the verdict %q and %q", text, verdict, parts)
	}
	return report
}

func (*service) pass(d time.Duration) { time.Sleep(d) }

// take returns a handler that has this result after some time.
func take(d time.Duration, result error) rheo.Handler {
	return func(ctx context.Context, _ *rheo.Delivery) error {
		select {
		case <-time.After(d):
			return result
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func forAcme(acme, others rheo.Handler) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error {
		if d.Key == "acme" {
			return acme(ctx, d)
		}
		return others(ctx, d)
	}
}

var (
	succeed = take(100*time.Millisecond, nil)
	fail    = take(100*time.Millisecond, errors.New("the service is down"))
	hang    = take(1000*time.Hour, nil)
	plain   = rheo.GroupConfig{}
)

func TestVerdictOnCalls(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	simulate(t, "a hanging call is named early, and pages after ten minutes", plain, func(s *service) {
		s.add(50, "acme")
		s.start(hang, nil)
		s.expect(time.Minute, "", "handlers_stuck", "has been running for 1 min", "acme", "worker-1", "abc123")
		s.expect(8*time.Minute, "")
		s.expect(2*time.Minute, diagnosis.Critical, "handlers_stuck")
		s.expect(5*time.Minute, diagnosis.Critical) // the timeout has brought new calls
	})
	simulate(t, "a longer HandlerTimeout allows a longer call", plain, func(s *service) {
		s.add(50, "")
		s.start(take(40*time.Minute, nil), &rheo.ConsumerOptions{HandlerTimeout: time.Hour})
		s.expect(35*time.Minute, "")
	})
	simulate(t, "restarts do not hide hanging calls", plain, func(s *service) {
		s.add(50, "")
		for range 8 {
			time.AfterFunc(3*time.Minute, s.start(hang, nil))
			time.Sleep(3 * time.Minute)
		}
		s.start(hang, nil)
		s.expect(time.Minute, diagnosis.Critical, "handlers_stuck")
	})
	simulate(t, "a throttle does not hide the calls that fill a service", plain, func(s *service) {
		s.add(5, "acme")
		s.feed("other")
		s.start(forAcme(hang, take(0, rheo.ThrottleGroup(5*time.Second))), nil)
		s.expect(time.Minute, "", `[{"cause":"handlers_stuck"`, "acme")
	})
	simulate(t, "long jobs beside a failing event", plain, func(s *service) {
		s.add(1, "acme")
		s.add(50, "")
		s.start(forAcme(fail, take(9*time.Minute, nil)), nil)
		time.Sleep(7 * time.Minute)
		if report := diagnosis.Diagnose(s.read(nil)); report.Verdict == diagnosis.Critical {
			s.Errorf("got %+v", report)
		}
	})
	simulate(t, "a low rate", rheo.GroupConfig{Rate: rheo.Rate{Events: 2, Per: time.Hour}}, func(s *service) {
		s.add(50, "")
		s.start(succeed, nil)
		s.expect(25*time.Minute, "", "rate_limited")
	})
	simulate(t, "a low rate of the process", plain, func(s *service) {
		s.add(50, "")
		s.start(succeed, &rheo.ConsumerOptions{RateLimit: 0.001})
		s.expect(14*time.Minute, "")
	})
}

func TestVerdictOnFailures(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for events, verdict := range map[int]diagnosis.Severity{10: diagnosis.Warning, 11: diagnosis.Critical} {
		simulate(t, fmt.Sprint(events, " failing events"), plain, func(s *service) {
			s.add(events, "")
			s.start(fail, nil)
			s.expect(6*time.Minute, verdict, "the service is down")
		})
	}
	simulate(t, "filtered events are no progress", rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"acme"}}}, func(s *service) {
		s.feed("acme", "other", "other")
		s.start(fail, nil)
		if s.expect(time.Minute, "").MayGiveUp || s.expect(5*time.Minute, diagnosis.Critical).MayGiveUp {
			s.Error("the events of an outage may be given up")
		}
	})
	simulate(t, "one key fails", plain, func(s *service) {
		s.feed("acme", "other")
		s.start(forAcme(fail, succeed), nil)
		s.expect(6*time.Minute, diagnosis.Warning, "some_failing", "acme", "may_give_up")
	})
	simulate(t, "one key is released forever", plain, func(s *service) {
		s.feed("acme", "other")
		s.start(forAcme(take(0, rheo.Release(time.Minute)), succeed), nil)
		s.expect(20*time.Minute, diagnosis.Warning, `[{"cause":"released"`, "acme")
	})
	for name, handler := range map[string]rheo.Handler{"fail": fail, "hang": hang, "release": take(0, rheo.Release(time.Minute))} {
		simulate(t, "a large paused key does not hide calls that "+name, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(s *service) {
			s.must(s.group.PauseKey(s.Context(), "acme", "unpaid", time.Time{}))
			s.add(1500, "acme")
			s.start(handler, nil)
			s.expect(6*time.Minute, "")
			s.feed("ann", "bob")
			s.expect(12*time.Minute, diagnosis.Critical)
		})
	}
	simulate(t, "a large paused key beside one failing event, and then a slow key", rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(s *service) {
		s.must(s.group.PauseKey(s.Context(), "unpaid", "has not paid", time.Time{}))
		s.add(1, "acme")
		for range 16 {
			s.add(1000, "unpaid")
		}
		s.start(forAcme(fail, take(15*time.Second, nil)), nil)
		s.expect(6*time.Minute, diagnosis.Warning, "keeps failing on 1 event")
		s.feed("slow")
		s.expect(25*time.Minute, diagnosis.Warning, `"falling_behind","severity":"warning"`)
	})
	simulate(t, "a process whose heartbeat is full", rheo.GroupConfig{MaxConcurrent: 5}, func(s *service) {
		s.store.losesEvidence = true
		s.feed("")
		stop := s.start(succeed, nil)
		s.expect(time.Minute, "")
		stop()
		s.start(fail, nil)
		s.expect(8*time.Minute, diagnosis.Critical, "no handler statistics")
	})
}

func TestVerdictWithoutConsumers(t *testing.T) {
	t.Parallel()
	simulate(t, "a nightly job", plain, func(s *service) {
		for range 2 {
			s.drain(succeed)
			s.add(50, "")
			s.expect(24*time.Hour, "", `"keeps_up":true`)
		}
		s.drain(fail)
		s.expect(24*time.Hour, diagnosis.Critical, "all_failing")
		s.drain(succeed)
		s.add(1, "")
		s.expect(25*time.Hour, "")
		s.expect(time.Hour, diagnosis.Critical, "has missed a Drain run")
	})
	simulate(t, "one drain by hand does not hide a dead service", plain, func(s *service) {
		s.feed("")
		time.AfterFunc(time.Minute, s.start(succeed, nil))
		s.expect(70*time.Second, diagnosis.Critical, "no_consumer")
		s.drain(succeed)
		s.expect(time.Minute, diagnosis.Critical, "no_consumer")
	})
	simulate(t, "scheduled events are work when they are due", plain, func(s *service) {
		_, err := s.group.Stream().Schedule(s.Context(), rheo.ScheduledEvent{At: time.Now().Add(time.Hour)})
		s.must(err)
		s.expect(59*time.Minute, "")
		s.expect(7*time.Minute, diagnosis.Critical, "has been due for 6 min")
	})
}

func TestFloodingKey(t *testing.T) {
	t.Parallel()
	simulate(t, "it is named with its share, and the advice lets others pass", plain, func(s *service) {
		s.add(1500, "acme")
		s.add(100, "other")
		var others atomic.Int64
		s.start(forAcme(take(time.Second, nil), func(context.Context, *rheo.Delivery) error {
			others.Add(1)
			return nil
		}), nil)
		s.expect(time.Minute+time.Second/2, "", `\"acme\" has about 8`, `"flag":"--max-per-key","value":"5"`)
		_, err := s.group.Stream().EnsureGroup(s.Context(), "billing", &rheo.GroupConfig{MaxPerKey: 5})
		s.must(err)
		time.Sleep(time.Minute)
		if others.Load() != 100 {
			s.Errorf("%d other events were handled", others.Load())
		}
	})
}

func TestTimeline(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	simulate(t, "a drain is stored after a dead connection", plain, func(s *service) {
		s.add(3, "")
		s.store.isCut.Store(true)
		s.drain(succeed)
		if drains := s.read(nil).Timeline.Drains; len(drains) != 1 || drains[0].Done != 3 {
			s.Errorf("the drains are %+v", drains)
		}
	})
	simulate(t, "one write a minute, none while idle, and an hour is kept", plain, func(s *service) {
		var stops []func()
		for range 3 {
			stops = append(stops, s.start(take(20*time.Second, nil), nil))
			time.Sleep(67 * time.Second)
		}
		idle := s.store.writes.Load()
		for range 140 {
			s.add(3, "acme")
			time.Sleep(30 * time.Second)
		}
		busy := s.store.writes.Load()
		if trend := s.read(nil).Trend; trend.Finished == 0 {
			s.Errorf("the first reading has the trend %+v", trend)
		}
		time.Sleep(10 * time.Minute)
		if later := s.store.writes.Load() - busy; idle > 0 || busy > 70 || later > 1 || s.store.hasKey.Load() {
			s.Errorf("%d writes before, %d in 70 minutes, and %d later; with a key: %v", idle, busy, later, s.store.hasKey.Load())
		}
		for _, stop := range stops {
			stop()
		}
		time.Sleep(10 * time.Minute)
		samples := s.read(nil).Timeline.Samples
		if len(samples) != 61 || samples[60].Appended != 420 || samples[60].HandlerTime != 20*time.Second {
			s.Errorf("after the stop, the samples are %+v", samples)
		}

		s.must(s.group.Delete(s.Context()))
		_, err := s.group.Stream().EnsureGroup(s.Context(), "billing", nil)
		s.must(err)
		if samples := s.read(nil).Timeline.Samples; len(samples) > 0 {
			s.Errorf("a new group with the name has %d samples", len(samples))
		}
	})
}

func TestVerdictOnGrowth(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	simulate(t, "first waits of events with old timestamps", plain, func(s *service) {
		s.running.Go(func() {
			for take(5*time.Second, nil)(s.Context(), nil) == nil {
				_, err := s.group.Stream().Append(s.Context(), rheo.Event{Timestamp: time.Now().Add(-2 * time.Hour)})
				s.must(err)
			}
		})
		var released sync.Map
		s.start(func(_ context.Context, d *rheo.Delivery) error {
			if _, ok := released.Swap(d.ID, true); ok {
				return nil
			}
			return rheo.Release(17 * time.Minute)
		}, nil)
		for range 30 {
			s.expect(time.Minute, "")
		}
	})
	simulate(t, "a job that falls behind begins its next run", plain, func(s *service) {
		for range 3 {
			s.add(20, "")
			ctx, cancel := context.WithCancel(s.Context())
			time.AfterFunc(45*time.Second, cancel)
			_, err := s.newConsumer(take(10*time.Second, nil), &rheo.ConsumerOptions{Concurrency: 1}).Drain(ctx)
			s.must(err)
			time.Sleep(9 * time.Minute)
		}
		s.expect(0, diagnosis.Warning, "falling_behind")
		s.running.Go(func() { s.drain(take(5*time.Minute, nil)) })
		for range 20 {
			s.expect(5*time.Second, diagnosis.Warning, "falling_behind")
		}
	})
}

var oneHandler = &rheo.ConsumerOptions{Concurrency: 1}

func TestOverloadInBursts(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, period := range []time.Duration{6 * time.Minute, 7 * time.Minute, 10 * time.Minute} {
		for _, groupAge := range []time.Duration{0, 5 * time.Minute} {
			simulate(t, fmt.Sprint("every ", period, " after ", groupAge), plain, func(s *service) {
				s.start(take(period/15, nil), oneHandler)
				for range groupAge / time.Minute {
					s.add(1, "")
					time.Sleep(time.Minute)
				}
				s.running.Go(func() {
					for s.Context().Err() == nil {
						s.add(40, "")
						_ = take(period, nil)(s.Context(), nil)
					}
				})
				s.expect(10*time.Minute, "")
				s.expect(12*time.Minute+30*time.Second, diagnosis.Warning, "falling_behind")
			})
		}
	}
}

func TestLongCallsThatEndTogether(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	simulate(t, "an import that shrinks in steps is no growth", plain, func(s *service) {
		s.add(50, "")
		s.start(take(9*time.Minute, nil), &rheo.ConsumerOptions{Concurrency: 30})
		for range 20 {
			s.add(2, "")
			s.expect(time.Minute, "")
		}
	})
}

func TestGrowthBetweenDrains(t *testing.T) {
	t.Parallel()
	simulate(t, "old events that arrive during the runs are no growth", plain, func(s *service) {
		old := []rheo.Event{{Timestamp: time.Now().Add(-2 * time.Hour)}}
		for run := range 4 {
			s.add(1, "")
			time.AfterFunc(time.Millisecond, func() {
				_, err := s.group.Stream().Append(s.Context(), slices.Repeat(old, 20+20*run)...)
				s.must(err)
			})
			_, err := s.newConsumer(take(time.Second, nil), oneHandler).Drain(s.Context())
			s.must(err)
			s.expect(9*time.Minute, "")
		}
	})
	simulate(t, "one process makes all the runs", plain, func(s *service) {
		group := s.newClient().Stream("orders").Group("billing")
		drain := func(length time.Duration) {
			s.add(60, "")
			ctx, cancel := context.WithCancel(s.Context())
			time.AfterFunc(length, cancel)
			_, err := rheo.NewConsumer(group, take(10*time.Second, nil), oneHandler).Drain(ctx)
			s.must(err)
		}
		for range 3 {
			drain(45 * time.Second)
			time.Sleep(9 * time.Minute)
		}
		s.running.Go(func() { drain(4 * time.Minute) })
		s.expect(time.Minute, diagnosis.Warning, "falling_behind")
		for _, isRunning := range []bool{true, false} {
			s.expect(2*time.Minute, diagnosis.Warning, "falling_behind")
			if runs := s.read(nil).Timeline.Drains; len(runs) != 4 || runs[3].WasRunning != isRunning {
				s.Errorf("the drains are %+v", runs)
			}
		}
	})
}

func TestVerdictIsSteady(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	failSlowly := take(20*time.Second, errors.New("the service is down"))
	simulate(t, "a restart does not end an outage", plain, func(s *service) {
		s.add(50, "")
		stop := s.start(failSlowly, oneHandler)
		s.expect(6*time.Minute, diagnosis.Critical)
		stop()
		stop = s.start(failSlowly, oneHandler)
		for range 12 {
			s.expect(10*time.Second, diagnosis.Critical)
		}
		stop()
		s.start(take(9*time.Minute, nil), oneHandler)
		s.expect(3*time.Minute, diagnosis.Warning) // the call has outlasted the failures
	})
	simulate(t, "retries in flight do not change the cause", rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(s *service) {
		s.add(10, "ann")
		s.add(10, "bob")
		s.start(failSlowly, &rheo.ConsumerOptions{IgnoreOutages: true})
		time.Sleep(5 * time.Minute)
		for range 18 {
			s.expect(10*time.Second, diagnosis.Critical, `[{"cause":"all_failing"`)
		}
	})
	simulate(t, "a success at the start of a wait does not make the next wait a first", plain, func(s *service) {
		s.add(1, "acme")
		s.add(20, "")
		s.start(forAcme(take(time.Minute, nil), take(0, rheo.Release(9*time.Minute))), nil)
		s.expect(8*time.Minute, "")
		s.expect(4*time.Minute, diagnosis.Critical, "released")
	})
	simulate(t, "a first throttle outlasts the process that has asked for it", plain, func(s *service) {
		s.feed("acme", "other")
		time.AfterFunc(10*time.Second, s.start(forAcme(take(0, rheo.Throttle(30*time.Minute)), succeed), nil))
		time.Sleep(11 * time.Second)
		s.start(succeed, nil)
		s.expect(20*time.Minute, "")
	})
}
