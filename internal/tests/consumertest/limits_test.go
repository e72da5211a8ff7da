package consumertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

var allOrderings = []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey, rheo.OrderingPartition}

func perSecond(events int) rheo.Rate { return rheo.Rate{Events: events, Per: time.Second} }

// appendFor appends n events for each key, one key after the other.
func (b *testbed) appendFor(n int, keys ...string) {
	b.t.Helper()
	var events []rheo.Event
	for _, key := range keys {
		events = append(events, slices.Repeat([]rheo.Event{{Key: key}}, n)...)
	}
	for some := range slices.Chunk(events, store.MaxBatch) {
		_, err := b.direct.Stream().Append(b.t.Context(), some...)
		b.must(err)
	}
}

func (b *testbed) change(config rheo.GroupConfig) {
	b.t.Helper()
	_, err := b.direct.Stream().EnsureGroup(b.t.Context(), "group", &config)
	b.must(err)
}

func (b *testbed) limits() []rheo.Limit {
	b.t.Helper()
	limits, err := b.direct.Limits(b.t.Context(), 10)
	b.must(err)
	return limits
}

// keyCalls records when a handler was called for which key.
type keyCalls struct {
	mu    sync.Mutex
	all   []time.Time
	byKey map[string][]time.Time
}

func (c *keyCalls) of(handler rheo.Handler) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error {
		c.mu.Lock()
		if c.byKey == nil {
			c.byKey = make(map[string][]time.Time)
		}
		c.all = append(c.all, time.Now())
		c.byKey[d.Key] = append(c.byKey[d.Key], time.Now())
		c.mu.Unlock()
		return handler(ctx, d)
	}
}

// times returns the calls for a key, or all calls for "*".
func (c *keyCalls) times(key string) []time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if key == "*" {
		return slices.Clone(c.all)
	}
	return slices.Clone(c.byKey[key])
}

func (c *keyCalls) expect(b *testbed, key string, least, most int) {
	b.t.Helper()
	if n := len(c.times(key)); n < least || n > most {
		b.t.Errorf("%d calls for the key %q, want %d to %d", n, key, least, most)
	}
}

// expectRate fails the test if a period has more calls than the rate and the burst that its documentation states.
func (c *keyCalls) expectRate(b *testbed, key string, rate rheo.Rate) {
	b.t.Helper()
	quarters := int(4 * rate.Per / time.Second)
	most := rate.Events + (rate.Events+quarters-1)/quarters
	times, first := c.times(key), 0
	for last := range times {
		for times[last].Sub(times[first]) >= rate.Per {
			first++
		}
		if n := last - first + 1; n > most {
			b.t.Errorf("%d calls for the key %q in one period of the rate %v, want at most %d", n, key, rate, most)
			return
		}
	}
}

// countReleases returns how often the event that was given back most often was given back, and how often all were.
func (b *testbed) countReleases() (most, all int) {
	counts := make(map[[2]int64]int)
	for _, call := range b.store.Calls(faultstore.Settle) {
		for _, s := range call.Settlements {
			if place := [2]int64{int64(s.Lease.Partition), s.Lease.Sequence}; s.Outcome == store.Release {
				counts[place]++
				most = max(most, counts[place])
				all++
			}
		}
	}
	return most, all
}

// runFleet runs processes for a minute. Every 10 seconds one of them is replaced, and with kills, every other one is killed.
func (b *testbed) runFleet(count int, withKills bool, handler rheo.Handler) {
	random := rand.New(rand.NewPCG(uint64(count), 0))
	main := func(p *process) {
		p.store.Inject(faultstore.Delay(time.Duration(500+random.IntN(2000)) * time.Microsecond))
		p.consume("group", func(ctx context.Context, d *rheo.Delivery) error {
			select {
			case <-p.ended:
				return errors.New("the process is gone")
			default:
				return handler(ctx, d)
			}
		}, &rheo.ConsumerOptions{LeaseDuration: time.Second})
	}
	began := time.Now()
	processes := make([]*process, count)
	for i := range processes {
		processes[i] = b.newProcess(main)
		b.pass(13 * time.Millisecond) // or all would poll at the same instant, forever
	}
	var stopping sync.WaitGroup
	for round := range 6 {
		b.pass(min(10*time.Second, time.Minute-time.Since(began)))
		i := random.IntN(count)
		if withKills && round%2 == 0 {
			processes[i].crash()
		}
		stopping.Go(processes[i].stop)
		processes[i] = b.newProcess(main)
	}
	for _, p := range processes {
		stopping.Go(p.stop)
	}
	stopping.Wait()
}

func TestProcessesShareRates(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	keys := []string{"ann", "bob", "cid", "dan"}
	tests := []struct {
		config     rheo.GroupConfig
		partitions int
		allowed    int // in a minute
	}{
		{rheo.GroupConfig{Rate: perSecond(10)}, 1, 600},
		{rheo.GroupConfig{Rate: perSecond(10), Ordering: rheo.OrderingKey}, 4, 600},
		{rheo.GroupConfig{Rate: perSecond(50), Ordering: rheo.OrderingPartition}, 4, 3000},
		{rheo.GroupConfig{Rate: rheo.Rate{Events: 20, Per: time.Minute}}, 1, 20},
		{rheo.GroupConfig{RatePerKey: rheo.Rate{Events: 100, Per: time.Minute}}, 4, 400},
		{rheo.GroupConfig{RatePerKey: perSecond(20), Ordering: rheo.OrderingKey}, 1, 4800},
		{rheo.GroupConfig{Rate: perSecond(5), RatePerKey: perSecond(2)}, 2, 300},
		{rheo.GroupConfig{Rate: perSecond(10), RatePerKey: perSecond(2), MaxPerKey: 1}, 2, 480},
	}
	for _, test := range tests {
		for _, processes := range []int{1, 3, 20} {
			c := test.config
			t.Run(fmt.Sprintf("%v and %v for each key, ordering %q, %d processes", c.Rate, c.RatePerKey, c.Ordering, processes), func(t *testing.T) {
				t.Parallel()
				withConfig(t, test.partitions, c, func(b *testbed) {
					b.appendFor(test.allowed, keys...)
					var handled keyCalls
					b.runFleet(processes, true, handled.of(func(context.Context, *rheo.Delivery) error {
						b.pass(5 * time.Millisecond)
						return nil
					}))
					handled.expect(b, "*", test.allowed*9/10, test.allowed+20)
					if c.Rate.Events > 0 {
						handled.expectRate(b, "*", c.Rate)
					}
					for _, key := range keys {
						handled.expect(b, key, test.allowed/8, test.allowed)
						if c.RatePerKey.Events > 0 {
							handled.expectRate(b, key, c.RatePerKey)
						}
					}
					most, all := b.countReleases()
					if all > test.allowed {
						t.Errorf("%d events were given back for %d calls, one of them %d times", all, test.allowed, most)
					}
				})
			})
		}
	}
}

// If all processes came for the same free time of the group, most of their swaps would fail, and be repeated.
func TestProcessesDoNotAllCompeteForARate(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{Rate: perSecond(10)}, func(b *testbed) {
		b.store.Inject(faultstore.Delay(10 * time.Millisecond))
		b.appendFor(1000, "ann")
		var handled keyCalls
		b.runFleet(20, false, handled.of(finishEvent))
		handled.expect(b, "*", 580, 620)
		handled.expectRate(b, "*", perSecond(10))
		if calls := len(b.store.Calls(faultstore.Limits)); calls > 8*600 {
			t.Errorf("%d calls for the records of 600 events, want at most 8 for each", calls)
		}
	})
}

func TestSmallCustomerPassesBacklog(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, config := range []rheo.GroupConfig{
		{Rate: perSecond(1)},
		{RatePerKey: perSecond(1)},
		{RatePerKey: perSecond(1), Ordering: rheo.OrderingKey},
	} {
		withConfig(t, 1, config, func(b *testbed) {
			b.store.Inject(faultstore.Delay(20*time.Millisecond), faultstore.Fetch)
			b.appendFor(100_000, "large")
			b.appendFor(1, "small")
			var handled keyCalls
			run := b.start(handled.of(finishEvent), nil)
			b.pass(3 * time.Second)
			handled.expect(b, "small", 1, 1)
			b.pass(57 * time.Second)
			handled.expect(b, "large", 57, 61)
			if _, all := b.countReleases(); all > 1 {
				t.Errorf("%+v: %d events were given back", config, all)
			}
			if info := b.info(); info.InFlight > 1 || info.Retrying != info.Behind {
				t.Errorf("%d events are in flight, and %d of %d wait for their turn", info.InFlight, info.Behind, info.Retrying)
			}
			run.stop()
		})
	}
}

func TestRateCountsRetriesAndBatchesAndReceivers(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{Rate: perSecond(5), MinRetryDelay: time.Millisecond, MaxRetryDelay: time.Millisecond, MaxAttempts: -1}, func(b *testbed) {
		b.appendFor(3, "ann")
		var handled keyCalls
		run := b.start(handled.of(func(context.Context, *rheo.Delivery) error { return errors.New("no") }), nil)
		b.pass(10 * time.Second)
		run.stop()
		handled.expect(b, "*", 45, 51)
	})
	withConfig(t, 1, rheo.GroupConfig{Rate: perSecond(50)}, func(b *testbed) {
		b.appendFor(1000, "ann")
		run := b.startBatches(func(context.Context, []*rheo.Delivery) error { return nil }, nil)
		b.pass(10 * time.Second)
		run.stop()
		if lag := b.lag(); lag < 495 || lag > 560 {
			t.Errorf("batches have left %d events", lag)
		}
	})
	withConfig(t, 1, rheo.GroupConfig{RatePerKey: perSecond(2)}, func(b *testbed) {
		b.appendFor(100, "ann")
		receiver := rheo.NewReceiver(b.group, nil)
		defer receiver.Close()
		began := time.Now()
		for range 21 {
			deliveries, err := receiver.Receive(b.t.Context(), 10)
			b.must(err)
			b.must(receiver.Settle(b.t.Context(), nil, deliveries...))
		}
		if took := time.Since(began); !isWithin(took, 10*time.Second, 11*time.Second) {
			t.Errorf("a receiver has needed %v for 21 events", took)
		}
		b.expectLag(79)
	})
}

// Events that wait for their batch must not add up to more than the burst.
func TestBatchesKeepRates(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, config := range []rheo.GroupConfig{
		{Rate: perSecond(10)},
		{Rate: perSecond(200)},
		{RatePerKey: perSecond(19), Ordering: rheo.OrderingKey},
	} {
		rate := cmp.Or(config.Rate, config.RatePerKey)
		t.Run(rate.String(), func(t *testing.T) {
			t.Parallel()
			withConfig(t, 1, config, func(b *testbed) {
				b.appendFor(30*rate.Events, "ann")
				var handled keyCalls
				var calls atomic.Int64
				handler := func(ctx context.Context, batch []*rheo.Delivery) error {
					calls.Add(1)
					for _, d := range batch {
						b.must(handled.of(finishEvent)(ctx, d))
					}
					return nil
				}
				var runs []*running
				for range 3 {
					group := b.newProcess(func(*process) {}).client.Stream("stream").Group("group")
					runs = append(runs, b.run(rheo.NewBatchConsumer(group, handler, &rheo.ConsumerOptions{BatchWait: 5 * time.Second})))
				}
				b.pass(20 * time.Second)
				for _, run := range runs {
					run.stop()
				}
				handled.expectRate(b, "ann", rate)
				handled.expect(b, "ann", 18*rate.Events, 21*rate.Events)
				if n := calls.Load(); n > 400 {
					t.Errorf("%d calls, so the events of one fetch have not stayed together", n)
				}
			})
		})
	}
}

func TestPauseOfKeyDoesNotWaitForBatch(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.must(b.direct.PauseKey(b.t.Context(), "bob", "unpaid", time.Time{}))
		var events atomic.Int64
		run := b.startBatches(func(_ context.Context, batch []*rheo.Delivery) error {
			events.Add(int64(len(batch)))
			return nil
		}, &rheo.ConsumerOptions{BatchWait: time.Minute})
		b.appendFor(5, "ann")
		b.pass(time.Second / 2)
		b.must(b.direct.PauseKey(b.t.Context(), "ann", "unpaid", time.Time{}))
		b.pass(2 * time.Second)
		before := events.Load()
		b.pass(2 * time.Minute)
		if late := events.Load() - before; late > 0 {
			t.Errorf("%d events have begun long after the pause of their key", late)
		}
		run.stop()
	})
}

// Events that were fetched ahead must not all begin when stuck handlers become free.
func TestRateHoldsAfterHandlersWereStuck(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{Rate: perSecond(100)}, func(b *testbed) {
		b.appendFor(2000, "ann")
		stuckUntil := time.Now().Add(2900 * time.Millisecond)
		var handled keyCalls
		run := b.start(handled.of(func(context.Context, *rheo.Delivery) error {
			if left := time.Until(stuckUntil); left < 900*time.Millisecond {
				b.pass(left)
			}
			return nil
		}), &rheo.ConsumerOptions{Concurrency: 2})
		b.pass(5 * time.Second)
		run.stop()
		handled.expectRate(b, "*", perSecond(100))
		handled.expect(b, "*", 380, 440)
	})
}

// An event whose check was slow must not begin together with the next ones.
func TestRateHoldsAfterSlowCallOfStore(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{Rate: perSecond(10)}, func(b *testbed) {
		b.appendFor(1000, "ann")
		var handled keyCalls
		// In the last second of each four, the reply of a call that follows another one at once waits for the end of that second. That is a swap.
		began := time.Now()
		newFault := func() faultstore.Fault {
			var last atomic.Int64
			return func(ctx context.Context, c *faultstore.Call, next faultstore.Next) error {
				now := time.Since(began)
				if left := 4*time.Second - now%(4*time.Second); last.Swap(int64(now)) == int64(now) && left < time.Second {
					return faultstore.DelayReply(left)(ctx, c, next)
				}
				return next(ctx, c)
			}
		}
		var processes []*process
		for range 10 {
			processes = append(processes, b.newProcess(func(p *process) {
				p.store.Inject(newFault(), faultstore.Limits)
				p.consume("group", handled.of(finishEvent), nil)
			}))
		}
		b.pass(time.Minute)
		for _, p := range processes {
			p.stop()
		}
		handled.expectRate(b, "*", perSecond(10))
		handled.expect(b, "*", 420, 603)
	})
}

// A database that is far away must not make every event too late.
func TestRateWithSlowStore(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{RatePerKey: perSecond(100)}, func(b *testbed) {
		b.appendFor(2000, "ann")
		b.store.Inject(faultstore.Delay(60 * time.Millisecond))
		var handled keyCalls
		run := b.start(handled.of(finishEvent), nil)
		b.pass(10 * time.Second)
		run.stop()
		handled.expect(b, "*", 300, 1025)
	})
}

func TestRateChangesWithinSeconds(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	hourly, none := rheo.Rate{Events: 1, Per: time.Hour}, rheo.Rate{Events: -1}
	for name, with := range map[string]func(rheo.Rate) rheo.GroupConfig{
		"Rate":       func(r rheo.Rate) rheo.GroupConfig { return rheo.GroupConfig{Rate: r} },
		"RatePerKey": func(r rheo.Rate) rheo.GroupConfig { return rheo.GroupConfig{RatePerKey: r} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withGroup(t, func(b *testbed) {
				var handled keyCalls
				first, second := b.start(handled.of(finishEvent), nil), b.startAnother(handled.of(finishEvent), nil)
				b.pass(time.Second)
				b.change(with(hourly))
				b.appendFor(1000, "ann")
				b.pass(59 * time.Minute)
				handled.expect(b, "ann", 1, 1)
				if limits := b.limits(); len(limits) != 1 || limits[0].Kind != rheo.LimitRate || (limits[0].Key == "ann") != (name == "RatePerKey") {
					t.Errorf("limits: %+v", limits)
				}
				b.pass(2 * time.Minute)
				handled.expect(b, "ann", 2, 2)
				b.change(with(perSecond(10)))
				b.pass(10 * time.Second)
				handled.expect(b, "ann", 80, 104)
				b.change(with(hourly))
				b.pass(time.Second)
				before := len(handled.times("ann"))
				b.pass(time.Minute)
				handled.expect(b, "ann", before, before)
				b.change(with(none))
				b.pass(3 * time.Second)
				b.expectLag(0)
				first.stop()
				second.stop()
			})
		})
	}
}

func TestKeysWithRateLeaveNothingBehind(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	withConfig(t, 2, rheo.GroupConfig{RatePerKey: rheo.Rate{Events: 1, Per: time.Minute}}, func(b *testbed) {
		keys := tier.Size(2000, 5000)
		countRecords := func() int {
			records, _, err := b.inner.ReadLimits(b.t.Context(), store.ReadLimitsRequest{LimitGroup: store.LimitGroup{Stream: "stream", Group: "group"}, Latest: 2 * keys})
			b.must(err)
			return len(records)
		}
		b.appendFor(1, numbered("key", keys)...)
		run := b.start(finishEvent, nil)
		b.pass(time.Second)
		b.expectLag(0)
		during := countRecords()
		b.pass(75 * time.Second)
		if after := countRecords(); during != keys || after != 0 {
			t.Errorf("%d records during the period, and %d after it", during, after)
		}
		run.stop()
	})
}

func (b *testbed) expectRecords(when string, want int) {
	b.t.Helper()
	group := store.LimitGroup{Stream: "stream", Group: "group"}
	records, _, err := b.inner.ReadLimits(b.t.Context(), store.ReadLimitsRequest{LimitGroup: group, Latest: store.MaxBatch})
	b.must(err)
	if len(records) != want {
		b.t.Errorf("%d records %s, want %d", len(records), when, want)
	}
}

func TestShortRunsRemoveRecords(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{RatePerKey: perSecond(1)}, func(b *testbed) {
		for _, prefix := range []string{"first", "second", "third"} {
			b.appendFor(1, numbered(prefix, 1500)...)
			run := b.start(finishEvent, nil)
			b.pass(time.Second)
			run.stop()
			b.expectRecords("after the "+prefix+" run", 1500)
			b.pass(time.Minute)
		}
	})
}

func TestRemovedRateLeavesOnlyPauses(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{RatePerKey: rheo.Rate{Events: 1, Per: time.Hour}}, func(b *testbed) {
		const paused = 1100 // more than a page
		keys := numbered("key", 2500)
		b.appendFor(1, keys...)
		run := b.start(finishEvent, nil)
		b.pass(time.Second)
		run.stop()
		for _, key := range keys[:paused] {
			b.must(b.direct.PauseKey(b.t.Context(), key, "unpaid", time.Time{}))
		}
		b.expectRecords("under the rate", len(keys))
		b.change(rheo.GroupConfig{RatePerKey: rheo.Rate{Events: -1}})
		b.expectRecords("without the rate", paused)
	})
}

func TestEndedPauseLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.must(b.direct.PauseKey(b.t.Context(), "ann", "unpaid", time.Time{}))
		b.must(b.direct.ResumeKey(b.t.Context(), "ann"))
		b.expectRecords("after ResumeKey", 0)
	})
	withGroup(t, func(b *testbed) {
		b.must(b.direct.PauseKey(b.t.Context(), "ann", "moves", time.Now().Add(time.Minute)))
		b.appendFor(1, "ann")
		run := b.start(finishEvent, nil)
		b.pass(10 * time.Minute)
		run.stop()
		b.expectRecords("after the end of a pause", 0)
	})
}

func TestRunAfterLimitsRemovesNoRecords(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.must(b.direct.PauseKey(b.t.Context(), "ann", "moves", time.Now().Add(time.Minute)))
		b.pass(time.Hour)
		b.appendFor(1, "ann")
		before := b.store.Count(faultstore.Limits)
		run := b.start(finishEvent, nil)
		b.pass(time.Hour)
		run.stop()
		if calls := b.store.Count(faultstore.Limits) - before; calls != 1 {
			t.Errorf("%d calls, want only the one that learns that the pause is over", calls)
		}
	})
}

func TestGroupWithoutLimitsMakesNoCallsForThem(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withGroup(t, func(b *testbed) {
		var hasThrottled atomic.Bool
		run := b.start(func(_ context.Context, d *rheo.Delivery) error {
			if d.Key == "busy" && !hasThrottled.Swap(true) {
				return rheo.Throttle(time.Second)
			}
			return nil
		}, nil)
		expectNoCalls := func(when string) {
			before := b.store.Count(faultstore.Limits)
			b.appendFor(100, "ann", "bob")
			b.pass(time.Hour)
			b.expectLag(0)
			if calls := b.store.Count(faultstore.Limits) - before; calls > 0 {
				t.Errorf("%d calls %s", calls, when)
			}
		}
		expectNoCalls("in a new group")
		b.must(b.direct.PauseKey(b.t.Context(), "cid", "unpaid", time.Time{}))
		b.appendFor(1, "busy")
		b.pass(2 * time.Minute)
		b.must(b.direct.ResumeKey(b.t.Context(), "cid"))
		b.appendFor(1, "cid")
		b.pass(time.Minute)
		expectNoCalls("after a throttle and a pause")
		run.stop()
	})
}

func TestThrottle(t *testing.T) {
	t.Parallel()
	for _, ordering := range allOrderings {
		for _, key := range []string{"busy", ""} {
			withConfig(t, 1, rheo.GroupConfig{Ordering: ordering, MaxAttempts: 1}, func(b *testbed) {
				var handled keyCalls
				var calls atomic.Int64
				handler := handled.of(func(_ context.Context, d *rheo.Delivery) error {
					b.pass(10 * time.Millisecond)
					if d.Key == key && calls.Add(1) == 50 {
						return fmt.Errorf("429: %w", rheo.Throttle(time.Minute))
					}
					return nil
				})
				b.appendFor(3000, key)
				b.appendFor(5, "other")
				runs := []*running{b.start(handler, nil), b.startAnother(handler, nil), b.startAnother(handler, nil)}
				b.pass(2 * time.Second)
				before := len(handled.times(key))
				runs[0].stop()
				runs[0] = b.start(handler, nil)
				b.pass(57 * time.Second)
				handled.expect(b, key, before, min(before, 400))
				if limits := b.limits(); len(limits) != 1 || limits[0].Kind != rheo.LimitThrottle || limits[0].Key != key {
					t.Errorf("limits: %+v", limits)
				}
				if key != "" && ordering != rheo.OrderingPartition {
					handled.expect(b, "other", 5, 5)
				} else {
					handled.expect(b, "other", 0, 0)
				}
				b.pass(45 * time.Second)
				b.expectLag(0)
				handled.expect(b, key, 3001, 3001)
				expectEqual(t, "dead letters", b.deadLetters(), nil)
				for _, run := range runs {
					run.stop()
				}
			})
		}
	}
}

// A service that takes ten requests a minute must not cost a pass over the backlog each time.
func TestThrottleAgainAndAgain(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.appendFor(20_000, "busy")
		var handled keyCalls
		var calls atomic.Int64
		run := b.start(handled.of(func(context.Context, *rheo.Delivery) error {
			b.pass(50 * time.Millisecond)
			if calls.Add(1)%11 == 0 {
				return rheo.Throttle(time.Minute)
			}
			return nil
		}), &rheo.ConsumerOptions{Concurrency: 1})
		b.pass(10 * time.Minute)
		run.stop()
		handled.expect(b, "busy", 110, 110)
		if most, all := b.countReleases(); most > 3 || all > 100 {
			t.Errorf("%d events were given back, one of them %d times", all, most)
		}
	})
}

func TestResumeEndsThrottle(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, key := range []string{"busy", ""} {
		withGroup(t, func(b *testbed) {
			var hasThrottled atomic.Bool
			run := b.start(func(context.Context, *rheo.Delivery) error {
				if !hasThrottled.Swap(true) {
					return rheo.Throttle(24 * time.Hour)
				}
				return nil
			}, &rheo.ConsumerOptions{Concurrency: 1})
			b.appendFor(10, key)
			b.pass(time.Hour)
			b.expectLag(10)
			if key == "" {
				b.must(b.direct.Resume(b.t.Context()))
			} else {
				b.must(b.direct.ResumeKey(b.t.Context(), key))
			}
			b.pass(2 * time.Second)
			b.expectLag(0)
			run.stop()
		})
	}
}

func TestRetryKeyNowEndsThrottleButNoPause(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		var hasThrottled atomic.Bool
		run := b.start(func(context.Context, *rheo.Delivery) error {
			if !hasThrottled.Swap(true) {
				return rheo.Throttle(24 * time.Hour)
			}
			return nil
		}, &rheo.ConsumerOptions{Concurrency: 1})
		b.must(b.direct.PauseKey(b.t.Context(), "paused", "unpaid", time.Time{}))
		b.appendFor(10, "busy", "paused")
		b.pass(time.Minute)
		for key, want := range map[string]int64{"busy": 10, "paused": 0} {
			retried, err := b.direct.RetryKeyNow(b.t.Context(), key)
			b.must(err)
			if retried != want {
				t.Errorf("%d events of the key %q were retried, want %d", retried, key, want)
			}
		}
		b.pass(2 * time.Second)
		if left := b.info().Unfinished; left != 10 {
			t.Errorf("%d events are unfinished, want those of the paused key", left)
		}
		run.stop()
	})
}

func TestThrottleDelaysItsEventIfItCannotBeStored(t *testing.T) {
	t.Parallel()
	for _, isKeeper := range []bool{true, false} {
		withGroup(t, func(b *testbed) {
			b.store.Inject(faultstore.Fail(rheo.ErrUnavailable), faultstore.Limits)
			if !isKeeper {
				b.group = b.withoutHints()
			}
			b.appendFor(1, "busy")
			var handled keyCalls
			run := b.start(handled.of(func(context.Context, *rheo.Delivery) error { return rheo.Throttle(time.Minute) }), nil)
			b.pass(150 * time.Second)
			handled.expect(b, "busy", 3, 3)
			run.stop()
		})
	}
}

func TestPauseKey(t *testing.T) {
	t.Parallel()
	for _, ordering := range allOrderings {
		withConfig(t, 1, rheo.GroupConfig{Ordering: ordering}, func(b *testbed) {
			var handled keyCalls
			first, second := b.start(handled.of(finishEvent), nil), b.startAnother(handled.of(finishEvent), nil)
			b.pass(time.Second)
			b.must(b.direct.PauseKey(b.t.Context(), "ann", "unpaid", time.Time{}))
			b.must(b.direct.PauseKey(b.t.Context(), "bob", "moves", time.Now().Add(time.Minute)))
			b.appendFor(200, "cid", "bob", "ann")
			b.pass(59 * time.Second)
			handled.expect(b, "*", 200, 200)
			b.pass(3 * time.Second)
			handled.expect(b, "bob", 200, 200)
			b.pass(time.Minute)
			if ordering != rheo.OrderingPartition {
				b.pass(time.Hour) // the store puts the key off for a shorter time
			}
			handled.expect(b, "ann", 0, 0)
			if _, all := b.countReleases(); ordering != rheo.OrderingPartition && all > 4000 {
				t.Errorf("ordering %s: %d events were given back", ordering, all)
			}
			b.must(b.direct.ResumeKey(b.t.Context(), "ann"))
			b.pass(3 * time.Second)
			b.expectLag(0)
			first.stop()
			second.stop()
		})
	}
}

// The consumer tells the store that the key waits just after the operator has ended the wait.
func TestResumeKeyOvertakesFetch(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.must(b.direct.PauseKey(b.t.Context(), "ann", "unpaid", time.Time{}))
		b.appendFor(100, "ann")
		b.store.Inject(faultstore.Delay(400*time.Millisecond), faultstore.Fetch)
		run := b.start(finishEvent, nil)
		b.pass(500 * time.Millisecond)
		b.must(b.direct.ResumeKey(b.t.Context(), "ann"))
		b.pass(15 * time.Second)
		b.expectLag(0)
		run.stop()
	})
}

func TestNoEventGoesWhileItsRateCannotBeChecked(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{RatePerKey: perSecond(10)}, func(b *testbed) {
		b.appendFor(5, "ann")
		repair := b.store.Inject(faultstore.Fail(rheo.ErrUnavailable), faultstore.Limits)
		run := b.start(finishEvent, nil)
		b.pass(time.Minute)
		b.expectLag(5)
		if err := run.Health().Err; !errors.Is(err, rheo.ErrUnavailable) {
			t.Errorf("health: %v", err)
		}
		repair()
		b.pass(5 * time.Second)
		b.expectLag(0)
		b.must(run.Health().Err)
		run.stop()

		b.appendFor(1, "ann")
		if err := b.run(rheo.NewConsumer(b.withoutHints(), finishEvent, nil)).wait(); !errors.Is(err, rheo.ErrUnsupported) {
			t.Errorf("Run with a store that keeps no limits: %v", err)
		}
		b.expectLag(1)
	})
}

// Tries and suspects are calls of the handler, too.
func TestRateBesideHoldsAndSuspects(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{Rate: perSecond(10)}, func(b *testbed) {
		b.appendFor(100, "down")
		b.appendFor(2000, "up")
		recovers := time.Now().Add(time.Minute)
		var handled keyCalls
		run := b.start(handled.of(func(_ context.Context, d *rheo.Delivery) error {
			if d.Key == "down" && time.Now().Before(recovers) {
				return errors.New("no route")
			}
			return nil
		}), nil)
		b.pass(100 * time.Second)
		run.stop()
		handled.expectRate(b, "*", perSecond(10))
		for pending, err := range b.direct.Pending(b.t.Context()) {
			b.must(err)
			if pending.Key == "down" {
				t.Fatalf("event %d still waits after its key has recovered", pending.Sequence)
			}
		}
	})
	withConfig(t, 1, rheo.GroupConfig{Rate: perSecond(2), RatePerKey: perSecond(1)}, func(b *testbed) {
		_, err := b.direct.Stream().Append(b.t.Context(), rheo.Event{ID: "bad", Key: "ann"})
		b.must(err)
		b.appendFor(100, "ann", "bob")
		b.supervise(func(p *process) { p.consume("group", p.crashOn(time.Millisecond, "bad"), nil) })
		expectEqual(t, "dead letters", b.deadLetters(), []string{"bad: its process ended each time it was handled"})
	})
}

// A service throttles another key each second. The log line stands for a change of the group's configuration, which all processes must read.
func TestManyThrottlesAreAnnouncedOnce(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		run := b.start(func(context.Context, *rheo.Delivery) error { return rheo.Throttle(time.Hour) }, nil)
		for _, key := range numbered("key", 30) {
			b.appendFor(1, key)
			b.pass(time.Second)
		}
		run.stop()
		lines := slices.DeleteFunc(b.logs.at(slog.LevelInfo, "key"), func(line string) bool { return !strings.Contains(line, "has throttled") })
		limits, err := b.direct.Limits(b.t.Context(), 100)
		b.must(err)
		if len(limits) != 30 || len(lines) != 1 {
			t.Errorf("%d of 30 keys are throttled, with %d announcements, want 1", len(limits), len(lines))
		}
	})
}
