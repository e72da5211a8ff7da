package consumertest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// jobTime is the time until the deadline of a cron job.
const jobTime = time.Minute

func (b *testbed) runJob(c *rheo.Consumer) (rheo.DrainResult, error) {
	ctx, cancel := context.WithTimeout(b.t.Context(), jobTime)
	defer cancel()
	return c.Drain(ctx)
}

// Each hung event may cost two runs before it is known. From then on, each run finishes all healthy events.
func TestDrainGetsPastHungEvents(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for seed := range uint64(12) {
		random := rand.New(rand.NewPCG(seed, 0))
		config := []rheo.GroupConfig{{}, {Ordering: rheo.OrderingKey}, {Rate: perSecond(50)}, {MaxConcurrent: 20}}[seed%4]
		config.MaxAttempts = 6
		options := &rheo.ConsumerOptions{Concurrency: 1 + random.IntN(10), StopTimeout: time.Duration(random.IntN(2))}
		waves := 1 + random.IntN(2)
		ignoresContext := random.IntN(3) == 0
		handler := func(ctx context.Context, d *rheo.Delivery) error {
			switch {
			case !strings.HasPrefix(d.ID, "hung"):
				passTime(time.Second)
			case ignoresContext:
				passTime(time.Hour)
			default:
				<-ctx.Done()
			}
			return ctx.Err()
		}
		withConfig(t, 1+random.IntN(3), config, func(b *testbed) {
			hung := waves * options.Concurrency
			for _, id := range numbered("hung", hung) {
				b.appendWithKey(id, id)
			}
			for run := range waves * (config.MaxAttempts + 3) {
				b.appendWithKey("healthy", "", "", "")
				got, err := b.runJob(rheo.NewConsumer(b.group, handler, options))
				b.must(err)
				if left := int64(hung) - b.info().DeadLetters; run > 2*waves && got.Waiting != left {
					b.t.Errorf("seed %d, run %d: %+v, with %d hung events left", seed, run, got, left)
				}
				b.pass(24 * time.Hour)
			}
			if dead := b.deadLetters(); len(dead) != hung || !strings.Contains(dead[0], "deadline of Drain") {
				b.t.Errorf("seed %d: the dead letters of %d hung events are %v", seed, hung, dead)
			}
		})
	}
}

// An interrupted job must get a whole run, whichever partition the store would serve first.
func TestDrainBeginsWithLeftoversOfAnyPartition(t *testing.T) {
	t.Parallel()
	for _, key := range numbered("key", 8) {
		withConfig(t, 4, rheo.GroupConfig{MinRetryDelay: time.Hour, MaxRetryDelay: time.Hour}, func(b *testbed) {
			options := &rheo.ConsumerOptions{Concurrency: 1, StopTimeout: 1}
			handler := func(ctx context.Context, d *rheo.Delivery) error {
				switch d.ID {
				case "bad":
					return errHandler
				case "hung":
					<-ctx.Done()
				default:
					passTime(time.Second)
				}
				return ctx.Err()
			}
			b.appendWithKey("other", "bad") // its partition has a leftover that is not due
			run := b.start(handler, options)
			b.pass(time.Second)
			b.appendWithKey(key, "hung")
			b.pass(time.Minute)
			run.stop()
			b.appendEach("new", 20, withKeys("new", 20))
			if got, err := b.runJob(rheo.NewConsumer(b.group, handler, options)); err != nil || got.Failed != 1 {
				b.t.Errorf("%s: %+v, %v", key, got, err)
			}
		})
	}
}

func TestDrainFindsTheHungEventOfABatch(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 3}, func(b *testbed) {
		b.append(numbered("e", 300)...)
		c := rheo.NewBatchConsumer(b.group, func(ctx context.Context, batch []*rheo.Delivery) error {
			if batch[0].ID == "e1" {
				<-ctx.Done()
			}
			return ctx.Err()
		}, &rheo.ConsumerOptions{Concurrency: 1})
		for range 4 {
			_, err := b.runJob(c)
			b.must(err)
			b.pass(time.Hour)
		}
		b.expectLag(0)
		expectEqual(b.t, "dead letters", b.deadLetters(), []string{"e1: the handler has worked past the deadline of Drain"})
	})
}

func TestJobsThatFitIntoTheDeadlineFinish(t *testing.T) {
	t.Parallel()
	for seed := range uint64(6) {
		random := rand.New(rand.NewPCG(seed, 0))
		withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
			const jobs = 10
			for range jobs {
				b.append(time.Duration(random.Int64N(int64(jobTime))).String())
			}
			c := rheo.NewConsumer(b.group, func(ctx context.Context, d *rheo.Delivery) error {
				work, _ := time.ParseDuration(d.ID)
				select {
				case <-time.After(work):
				case <-ctx.Done():
				}
				return ctx.Err()
			}, &rheo.ConsumerOptions{Concurrency: 1 + random.IntN(3), StopTimeout: time.Duration(seed) * time.Second})
			for range jobs {
				if got, err := b.runJob(c); err != nil || got.Failed > 0 {
					b.t.Errorf("seed %d: %+v, %v", seed, got, err)
				}
			}
			b.expectLag(0)
		})
	}
}

func TestCancelledDrainCostsNoAttempt(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
		b.append("e")
		ctx, cancel := context.WithTimeout(b.t.Context(), jobTime)
		defer cancel()
		time.AfterFunc(jobTime-time.Second, cancel)
		c := rheo.NewConsumer(b.group, func(ctx context.Context, _ *rheo.Delivery) error {
			<-ctx.Done()
			return ctx.Err()
		}, nil)
		for range 2 { // the second context is cancelled from the start
			if got, err := c.Drain(ctx); err != nil || got != (rheo.DrainResult{Waiting: 1, Interrupted: true}) {
				b.t.Errorf("%+v, %v", got, err)
			}
		}
	})
}

// deadConnections has what a call finds on a connection that was dropped in silence, or with a reset.
var deadConnections = []faultstore.Fault{faultstore.Hold(nil), faultstore.Fail(rheo.ErrUnavailable)}

func TestDrainGetsOverADeadConnectionAtEachCall(t *testing.T) {
	t.Parallel()
	for _, fault := range deadConnections {
		var calls atomic.Int64
		for dead := int64(0); dead <= calls.Swap(0); dead++ {
			withGroup(t, func(b *testbed) {
				b.append(numbered("e", 5)...)
				b.store.Inject(faultstore.When(func(*faultstore.Call) bool { return calls.Add(1) == dead }, fault))
				got, err := b.runJob(rheo.NewConsumer(b.group, finishEvent, nil))
				if err != nil || got != (rheo.DrainResult{Finished: 5}) {
					b.t.Errorf("call %d: %+v, %v", dead, got, err)
				}
			})
		}
	}
}

func TestDrainFailsIfItNeverReachesTheStore(t *testing.T) {
	t.Parallel()
	for _, fault := range deadConnections {
		withEachStore(t, func(b *testbed) {
			c := rheo.NewConsumer(b.group, finishEvent, nil)
			b.store.Inject(fault, faultstore.Fetch)
			_, withoutFetches := b.runJob(c)
			endOutage := b.store.Inject(fault)
			_, withoutDeadline := c.Drain(b.t.Context())
			time.AfterFunc(jobTime+time.Second, endOutage) // in time to count the waiting events
			_, atDeadline := b.runJob(c)
			for i, err := range []error{withoutFetches, withoutDeadline, atDeadline} {
				if !errors.Is(err, rheo.ErrUnavailable) {
					b.t.Errorf("drain %d returns %v", i, err)
				}
			}
		})
	}
}

func TestDrainWaitsForRates(t *testing.T) {
	t.Parallel()
	rate := rheo.Rate{Events: 2, Per: time.Minute}
	for _, tt := range []struct {
		config  rheo.GroupConfig
		ownRate float64
	}{{config: rheo.GroupConfig{Rate: rate}}, {config: rheo.GroupConfig{RatePerKey: rate}}, {ownRate: 1.0 / 30}} {
		withConfig(t, 1, tt.config, func(b *testbed) {
			b.appendWithKey("a", numbered("e", 4)...)
			c := rheo.NewConsumer(b.group, finishEvent, &rheo.ConsumerOptions{RateLimit: tt.ownRate, DrainWait: time.Minute})
			b.expectDrain(c, rheo.DrainResult{Finished: 4}, 97*time.Second)
		})
	}
}

func TestDrainWaitsForThrottles(t *testing.T) {
	for _, tt := range []struct {
		wait, delay time.Duration
		every       int64 // which calls are throttled
		finished    int64
		most        time.Duration
	}{
		{0, 3 * time.Second, 3, 6, 8 * time.Second},
		{0, 4 * time.Second, 3, 2, time.Second},
		{time.Minute, 20 * time.Second, 3, 6, 42 * time.Second},
		{time.Minute, time.Hour, 3, 2, time.Second},
		{time.Minute, time.Second, 1, 0, 63 * time.Second},
	} {
		for i, throttle := range []func(time.Duration) error{rheo.Throttle, rheo.ThrottleGroup} {
			t.Run(fmt.Sprint(tt, i), func(t *testing.T) {
				withEachStore(t, func(b *testbed) {
					b.appendWithKey("a", numbered("e", 6)...)
					var calls atomic.Int64
					c := rheo.NewConsumer(b.group, func(context.Context, *rheo.Delivery) error {
						if calls.Add(1)%tt.every == 0 {
							return throttle(tt.delay)
						}
						return nil
					}, &rheo.ConsumerOptions{Concurrency: 1, DrainWait: tt.wait})
					b.expectDrain(c, rheo.DrainResult{Finished: tt.finished, Waiting: 6 - tt.finished}, tt.most)

					// The next run finds the throttle in the store.
					c = rheo.NewConsumer(b.group, finishEvent, &rheo.ConsumerOptions{DrainWait: time.Minute})
					if tt.delay < time.Minute {
						b.expectDrain(c, rheo.DrainResult{Finished: 6 - tt.finished}, tt.delay+2*time.Second)
					}
				})
			})
		}
	}
}
