package consumertest

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

func failAlways(context.Context, *rheo.Delivery) error { return errHandler }

// With as many attempts as processes, one healthy process is enough to finish every event. The failures are too few to
// open a circuit, after which the breaker decides when an event returns.
func TestRetriesGoToOtherProcesses(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	orderings := []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey, rheo.OrderingPartition}
	for seed := range uint64(18) {
		random := rand.New(rand.NewPCG(seed, 0))
		broken := 1 + random.IntN(2)
		pollsItself := seed >= 12
		if pollsItself { // each release restarts all poll timers, so a second broken process would race with the healthy one
			broken = 1
		}
		config := rheo.GroupConfig{MaxAttempts: broken + 1, Ordering: orderings[seed%3]}
		withStore(t, likePostgres, 4, config, func(b *testbed) {
			start := b.startAnother
			if pollsItself {
				start = b.startSelfPolling
			}
			var runs []*running
			for range broken {
				runs = append(runs, start(failAlways, nil))
				b.pass(time.Duration(random.IntN(3)) * 300 * time.Millisecond)
			}
			runs = append(runs, start(newCalls().of(nil), nil))
			for i := range 15 {
				b.pass(time.Duration(5000+random.IntN(5000)) * time.Millisecond)
				b.appendEach(fmt.Sprint("e", i, "-"), 1, withKeys(fmt.Sprint(i, "-"), 1))
			}
			b.pass(time.Minute)
			stopAll(runs)
			b.expectLag(0)
			dead := b.deadLetters()
			if len(dead) > 0 {
				t.Errorf("seed %d: dead letters beside %d broken processes: %v", seed, broken, dead)
			}
		})
	}
}

func TestRetriesContinueWithoutHealthyPeer(t *testing.T) {
	t.Parallel()
	const attempts = 6
	for name, test := range map[string]struct {
		peer    func(b *testbed, failing rheo.Handler) []*running
		longest time.Duration // between two attempts
	}{
		"alone": {func(*testbed, rheo.Handler) []*running { return nil }, 1010 * time.Millisecond},
		"the peer fails too": {func(b *testbed, failing rheo.Handler) []*running {
			return []*running{b.startAnother(failing, nil)}
		}, 4100 * time.Millisecond},
		"the peer is full": {func(b *testbed, _ rheo.Handler) []*running {
			b.append("long")
			long := func(context.Context, *rheo.Delivery) error {
				b.pass(time.Minute)
				return nil
			}
			return []*running{b.startAnother(long, &rheo.ConsumerOptions{Concurrency: 1})}
		}, 4100 * time.Millisecond},
	} {
		config := rheo.GroupConfig{MaxAttempts: attempts, MinRetryDelay: time.Second, MaxRetryDelay: time.Second}
		withStore(t, likePostgres, 1, config, func(b *testbed) {
			seen := newCalls()
			runs := test.peer(b, seen.of(failAlways))
			b.pass(time.Second)
			runs = append(runs, b.start(seen.of(failAlways), nil))
			b.append("bad")
			b.pass(time.Minute)
			stopAll(runs)
			calls := seen.list()
			if len(calls) != attempts {
				t.Errorf("%s: calls %v, want %d", name, calls, attempts)
			}
			for i := 1; i < len(calls); i++ {
				gap := calls[i].at - calls[i-1].at
				if gap > test.longest {
					t.Errorf("%s: attempt %d came after %v, want at most %v", name, i+1, gap, test.longest)
				}
			}
		})
	}
}

// Each limit allows 150 calls in five minutes, and the broken process has it first.
func TestBrokenProcessYieldsLimits(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	rate := rheo.Rate{Events: 30, Per: time.Minute}
	for name, test := range map[string]struct {
		config rheo.GroupConfig
		keys   int
		call   time.Duration
	}{
		"rate":         {rheo.GroupConfig{Rate: rate}, 200, time.Millisecond},
		"rate per key": {rheo.GroupConfig{RatePerKey: rate}, 1, time.Millisecond},
		"one slot":     {rheo.GroupConfig{MaxConcurrent: 1}, 200, 2 * time.Second},
		"two slots":    {rheo.GroupConfig{MaxConcurrent: 2}, 200, 4 * time.Second},
	} {
		withStore(t, likePostgres, 1, test.config, func(b *testbed) {
			b.appendEach("e", 200, withKeys("k", test.keys))
			broken := b.startAnother(func(context.Context, *rheo.Delivery) error {
				b.pass(test.call)
				return errHandler
			}, nil)
			b.pass(777 * time.Millisecond)
			var finished atomic.Int64
			healthy := b.startAnother(func(context.Context, *rheo.Delivery) error {
				b.pass(test.call)
				finished.Add(1)
				return nil
			}, nil)
			b.pass(5 * time.Minute)
			stopAll([]*running{broken, healthy})
			if finished.Load() < 110 {
				t.Errorf("%s: the healthy process finished %d events, want at least 110", name, finished.Load())
			}
		})
	}
}

// Releasing an event makes its process fetch again. Even on a slow store, that fetch must not take the event back, or a
// peer that only polls would never find it.
func TestRetriesGoToOtherProcessesOnSlowStore(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for seed := range uint64(24) {
		random := rand.New(rand.NewPCG(seed, 0))
		latency := time.Duration(10+random.IntN(200)) * time.Millisecond
		config := rheo.GroupConfig{Ordering: allOrderings[seed%3], MaxAttempts: 2}
		withStore(t, likePostgres, 1, config, func(b *testbed) {
			b.timing.PollInterval = pick(random, time.Second, 3*time.Second) // MongoDB's default is the longer one
			b.store.Inject(faultstore.All(faultstore.Delay(latency/2), faultstore.DelayReply(latency/2)))
			broken := b.startAnother(failAlways, nil)
			b.pass(time.Duration(random.Int64N(int64(b.timing.PollInterval))))
			peer := inOwnProcess(rheo.New(unnotifiedStore{b.connect(b.store)}, &rheo.Options{Logger: slog.New(b.logs)}))
			healthy := b.run(rheo.NewConsumer(groupOf(peer), newCalls().of(nil), nil))
			b.pass(5 * time.Second)
			b.appendEach("e", 6, withKeys("k", 3))
			b.pass(time.Minute)
			stopAll([]*running{broken, healthy})
			b.expectLag(0)
			dead := b.deadLetters()
			if len(dead) > 0 {
				t.Errorf("seed %d, ordering %s, latency %v: dead letters beside a healthy process: %v", seed, config.Ordering, latency, dead)
			}
		})
	}
}

// While a group skips most events, it ignores notifications, so that only its polls can find an offer.
func TestRetriesGoToOtherProcessesWithFilter(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for seed := range uint64(24) {
		random := rand.New(rand.NewPCG(seed, 0))
		latency := time.Duration(60+random.IntN(80)) * time.Millisecond
		config := rheo.GroupConfig{MaxAttempts: 2, Filter: rheo.Filter{Types: []string{"rare"}}}
		config.MinRetryDelay = time.Duration(1000+random.IntN(4000)) * time.Millisecond
		withStore(t, likePostgres, 4, config, func(b *testbed) {
			b.store.Inject(faultstore.Delay(latency))
			var runs []*running
			for _, handler := range []rheo.Handler{failAlways, newCalls().of(nil)} {
				group := groupOf(b.newClient(nil))
				other, err := group.Stream().EnsureGroup(b.t.Context(), "other", &config) // a lone group follows all notifications
				b.must(err)
				runs = append(runs, b.run(rheo.NewConsumer(group, handler, nil)))
				runs = append(runs, b.run(rheo.NewConsumer(other, newCalls().of(nil), nil)))
				b.pass(time.Duration(random.IntN(1000)) * time.Millisecond)
			}
			for range 5 {
				for range 30 {
					b.appendLive(1, "frequent")
					b.pass(500 * time.Millisecond)
				}
				b.appendLive(1, "rare")
			}
			b.pass(time.Minute)
			stopAll(runs)
			b.expectLag(0)
			dead := b.deadLetters()
			if len(dead) > 0 {
				t.Errorf("seed %d, latency %v: dead letters beside a healthy process: %v", seed, latency, dead)
			}
		})
	}
}

// A handover takes up to a poll interval, which would add up behind an ordered key.
func TestHealthyProcessesKeepTheirRetries(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, failures := range []int{1, 2} {
		finish := func(processes int) (took time.Duration) {
			config := rheo.GroupConfig{Ordering: rheo.OrderingKey, MinRetryDelay: 100 * time.Millisecond, MaxAttempts: failures + 2}
			withStore(t, likePostgres, 1, config, func(b *testbed) {
				var runs []*running
				for range processes {
					runs = append(runs, b.startAnother(func(_ context.Context, d *rheo.Delivery) error {
						b.pass(5 * time.Millisecond)
						if d.Sequence%5 == 0 && d.Attempt <= failures {
							return errHandler
						}
						return nil
					}, nil))
				}
				b.pass(time.Minute)
				began := time.Now()
				b.appendEach("e", 600, withKeys("k", 3))
				b.waitUntilFinished()
				took = time.Since(began)
				stopAll(runs)
			})
			return took
		}
		one := finish(1)
		three := finish(3)
		if three > one*3/2 {
			t.Errorf("with %d failures of every fifth event, three processes need %v and one needs %v", failures, three, one)
		}
	}
}

// One process cannot handle refunds, although it succeeds all the time with other events.
func TestPartlyBrokenProcessHandsOver(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]rheo.GroupConfig{
		"before the last attempt":     {MaxAttempts: 3, MinRetryDelay: 100 * time.Millisecond},
		"an event that keeps failing": {MaxAttempts: -1},
	} {
		withStore(t, likePostgres, 1, config, func(b *testbed) {
			broken := b.startAnother(func(_ context.Context, d *rheo.Delivery) error {
				if d.Type == "refund" {
					return errHandler
				}
				return nil
			}, nil)
			b.pass(300 * time.Millisecond)
			peer := inOwnProcess(rheo.New(unnotifiedStore{b.connect(b.store)}, &rheo.Options{Logger: slog.New(b.logs)}))
			healthy := b.run(rheo.NewConsumer(groupOf(peer), newCalls().of(nil), nil))
			b.pass(500 * time.Millisecond) // so that the orders, which make the broken process fetch, fall between the peer's polls
			for i := range 10 {
				b.appendLive(1, "order")
				b.appendLive(1, "refund")
				for range 15 {
					b.pass(990 * time.Millisecond)
					b.appendLive(1, "order")
				}
				b.pass(980 * time.Millisecond)
				info := b.info()
				if info.Unfinished > 0 || info.DeadLetters > 0 {
					t.Errorf("%s: refund %d: %d unfinished events and %d dead letters", name, i, info.Unfinished, info.DeadLetters)
				}
			}
			stopAll([]*running{broken, healthy})
		})
	}
}

// Without notifications, only polls find new events, so a handover must not suspend them for long.
func TestHandoverDelaysFewPolls(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	config := rheo.GroupConfig{MaxAttempts: 2, MinRetryDelay: 100 * time.Millisecond} // every retry is a last attempt
	withStore(t, likePostgres, 1, config, func(b *testbed) {
		b.timing.PollInterval = 100 * time.Millisecond
		var late atomic.Int64
		handler := func(_ context.Context, d *rheo.Delivery) error {
			if d.Type == "bad" {
				return errHandler
			}
			if time.Since(d.Timestamp) > 5*b.timing.PollInterval {
				late.Add(1)
			}
			return nil
		}
		var runs []*running
		for range 2 {
			client := inOwnProcess(rheo.New(unnotifiedStore{b.connect(b.store)}, &rheo.Options{Logger: slog.New(b.logs)}))
			runs = append(runs, b.run(rheo.NewConsumer(groupOf(client), handler, nil)))
			b.pass(333 * time.Millisecond)
		}
		random := rand.New(rand.NewPCG(1, 0))
		for range 300 {
			b.pass(time.Duration(random.IntN(400)) * time.Millisecond)
			b.appendLive(1, pick(random, "bad", "good", "good", "good"))
		}
		b.pass(5 * time.Second)
		stopAll(runs)
		if late.Load() > 0 {
			t.Errorf("%d good events waited for more than five polls", late.Load())
		}
	})
}

// A process that has yielded the limits gets no calls with which to prove that it works again.
func TestRecoveredProcessGetsLimitsBack(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for name, config := range map[string]rheo.GroupConfig{
		"rate":  {Rate: rheo.Rate{Events: 20, Per: time.Second}},
		"slots": {MaxConcurrent: 4},
	} {
		withStore(t, likePostgres, 1, config, func(b *testbed) {
			b.appendEach("e", 1500, withKeys("k", 1500))
			var isBroken atomic.Bool
			isBroken.Store(true)
			var finished atomic.Int64
			options := &rheo.ConsumerOptions{Concurrency: 4, IgnoreOutages: true}
			recovering := b.startAnother(func(context.Context, *rheo.Delivery) error {
				b.pass(time.Second)
				if isBroken.Load() {
					return errHandler
				}
				finished.Add(1)
				return nil
			}, options)
			healthy := b.startAnother(func(context.Context, *rheo.Delivery) error {
				b.pass(900 * time.Millisecond)
				return nil
			}, options)
			b.pass(30 * time.Second)
			isBroken.Store(false)
			b.pass(2 * time.Minute)
			stopAll([]*running{recovering, healthy})
			if finished.Load() < 100 {
				t.Errorf("%s: the process finished %d events in the two minutes after its recovery", name, finished.Load())
			}
		})
	}
}

// startSelfPolling starts a consumer whose store has heartbeats but no FindDue, so that it polls by fetching.
func (b *testbed) startSelfPolling(handler rheo.Handler, options *rheo.ConsumerOptions) *running {
	type selfPollingStore struct {
		*faultstore.Store
		store.HeartbeatKeeper
	}
	s := selfPollingStore{b.store, b.store.WithOptional().(store.HeartbeatKeeper)}
	client := inOwnProcess(rheo.New(s, &rheo.Options{Logger: slog.New(b.logs)}))
	return b.run(rheo.NewConsumer(groupOf(client), handler, options))
}

// unnotifiedStore never sends a notification, so its consumers find events only by polling.
type unnotifiedStore struct{ rheo.Store }

func (s unnotifiedStore) Unwrap() rheo.Store { return s.Store }

func (unnotifiedStore) Notify(string) (hints <-chan struct{}, stop func()) {
	return make(chan struct{}), func() {}
}
