package consumertest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

func failIfNamedBad(_ context.Context, d *rheo.Delivery) error {
	if strings.HasPrefix(d.ID, "bad") {
		return errors.New("cannot handle it")
	}
	return nil
}

// someFailed stands for any number of failed events but 0. The circuit breaker decides how many get a call.
const someFailed = -1

// expectDrain drains the group, and compares the result and the time that it takes.
func (b *testbed) expectDrain(c *rheo.Consumer, want rheo.DrainResult, most time.Duration) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Hour)
	defer cancel()
	began := time.Now()
	got, err := c.Drain(ctx)
	b.must(err)
	if (got.Failed > 0) != (got.LastError == "cannot handle it") {
		b.t.Errorf("%d events have failed, and the last error is %q", got.Failed, got.LastError)
	}
	want.LastError = got.LastError
	if want.Failed == someFailed && got.Failed > 0 {
		want.Failed = got.Failed
	}
	if took := time.Since(began); got != want || took > most {
		b.t.Errorf("%+v after %v, want %+v within %v", got, took, want, most)
	}
}

func (b *testbed) appendWithKey(key string, ids ...string) {
	b.t.Helper()
	for _, id := range ids {
		_, err := b.direct.Stream().Append(b.t.Context(), rheo.Event{ID: id, Key: key})
		b.must(err)
	}
}

func TestDrainLeavesARetryToTheNextRun(t *testing.T) {
	withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 2}, func(b *testbed) {
		b.append(append([]string{"bad"}, numbered("e", 200)...)...)
		c := rheo.NewConsumer(b.group, failIfNamedBad, nil)
		b.expectDrain(c, rheo.DrainResult{Finished: 200, Failed: 1, Waiting: 1}, 0)
		b.expectDrain(c, rheo.DrainResult{Waiting: 1}, 0)
		b.pass(time.Minute)
		b.expectDrain(c, rheo.DrainResult{Finished: 1, DeadLetters: 1, Failed: 1}, 0)
	})
}

func TestDrainDoesNotWait(t *testing.T) {
	hourly := rheo.Rate{Events: 1, Per: time.Hour}
	release := func(context.Context, *rheo.Delivery) error { return rheo.Release(0) }
	for name, tt := range map[string]struct {
		config   rheo.GroupConfig
		options  rheo.ConsumerOptions
		prepare  func(b *testbed)
		handler  rheo.Handler
		finished int64
		most     time.Duration
	}{
		"paused key":      {prepare: func(b *testbed) { b.must(b.direct.PauseKey(b.t.Context(), "a", "unpaid", time.Time{})) }, finished: 5},
		"paused group":    {prepare: func(b *testbed) { b.must(b.direct.Pause(b.t.Context(), "repairs", time.Time{})) }},
		"lease of others": {prepare: func(b *testbed) { b.fetch(2) }, finished: 8},
		"rate":            {config: rheo.GroupConfig{Rate: hourly}, finished: 1, most: 4 * time.Second},
		"rate of keys":    {config: rheo.GroupConfig{RatePerKey: hourly}, finished: 2, most: 4 * time.Second},
		"own rate":        {options: rheo.ConsumerOptions{RateLimit: 0.01}, finished: 1, most: 4 * time.Second},
		"fast rate":       {config: rheo.GroupConfig{Rate: rheo.Rate{Events: 1, Per: time.Second}}, finished: 10, most: 13 * time.Second},
		"fast keys":       {config: rheo.GroupConfig{RatePerKey: rheo.Rate{Events: 1, Per: time.Second}}, finished: 10, most: 8 * time.Second},
		"endless release": {handler: release},
		"ordered release": {config: rheo.GroupConfig{Ordering: rheo.OrderingPartition}, handler: release},
	} {
		t.Run(name, func(t *testing.T) {
			withConfig(t, 1, tt.config, func(b *testbed) {
				b.appendWithKey("a", numbered("a", 5)...)
				b.appendWithKey("b", numbered("b", 5)...)
				if tt.prepare != nil {
					tt.prepare(b)
				}
				c := rheo.NewConsumer(b.group, newCalls().of(tt.handler), &tt.options)
				b.expectDrain(c, rheo.DrainResult{Finished: tt.finished, Waiting: 10 - tt.finished}, tt.most)
			})
		})
	}
}

func TestDrainDoesNotWaitForABatch(t *testing.T) {
	withGroup(t, func(b *testbed) {
		b.append(numbered("e", 150)...)
		c := rheo.NewBatchConsumer(b.group, func(context.Context, []*rheo.Delivery) error { return nil }, &rheo.ConsumerOptions{BatchWait: time.Minute})
		b.expectDrain(c, rheo.DrainResult{Finished: 150}, time.Second)
	})
}

func TestDrainEndsWhileEverythingFails(t *testing.T) {
	withGroup(t, func(b *testbed) {
		b.append(numbered("bad", 3000)...)
		b.expectDrain(rheo.NewConsumer(b.group, failIfNamedBad, nil), rheo.DrainResult{Failed: someFailed, Waiting: 3000}, 30*time.Second)
	})
}

// The bad events open the circuit breaker, and open it again when they are woken together with healthy ones.
func TestDrainGetsPastManyFailures(t *testing.T) {
	tier.Ordinary(t)
	for _, tt := range []struct{ partitions, bad, healthy int }{{1, 50, 500}, {1, 200, 600}, {4, 100, 300}} {
		withConfig(t, tt.partitions, rheo.GroupConfig{}, func(b *testbed) {
			b.append(numbered("bad", tt.bad)...)
			b.pass(time.Second)
			b.append(numbered("e", tt.healthy)...)
			want := rheo.DrainResult{Finished: int64(tt.healthy), Failed: someFailed, Waiting: int64(tt.bad)}
			b.expectDrain(rheo.NewConsumer(b.group, failIfNamedBad, nil), want, 2*time.Minute)
		})
	}
}

func TestDrainRepeatsAFailedWakeUp(t *testing.T) {
	tier.SlowWithRace(t)
	withGroup(t, func(b *testbed) {
		b.append(append(numbered("bad", 200), numbered("e", 600)...)...)
		b.store.Inject(faultstore.Times(20, faultstore.Fail(rheo.ErrUnavailable)), faultstore.Repair)
		b.expectDrain(rheo.NewConsumer(b.group, failIfNamedBad, nil), rheo.DrainResult{Finished: 600, Failed: someFailed, Waiting: 200}, 3*time.Minute)
	})
}

func TestDrainWaitsForTheStore(t *testing.T) {
	withGroup(t, func(b *testbed) {
		b.append(numbered("e", 5)...)
		b.store.Inject(faultstore.Times(20, faultstore.Fail(rheo.ErrUnavailable)), faultstore.Fetch)
		b.expectDrain(rheo.NewConsumer(b.group, failIfNamedBad, nil), rheo.DrainResult{Finished: 5}, 2*time.Minute)
	})
}

func TestDrainEndsGracefullyAtItsDeadline(t *testing.T) {
	withGroup(t, func(b *testbed) {
		b.append(numbered("e", 10)...)
		ctx, cancel := context.WithTimeout(b.t.Context(), 25*time.Second)
		defer cancel()
		got, err := rheo.NewConsumer(b.group, func(ctx context.Context, _ *rheo.Delivery) error {
			passTime(10 * time.Second)
			return ctx.Err()
		}, &rheo.ConsumerOptions{Concurrency: 1}).Drain(ctx)
		if want := (rheo.DrainResult{Finished: 3, Waiting: 7, Interrupted: true}); got != want || err != nil || b.info().InFlight != 0 {
			b.t.Errorf("%+v, %v and %d in flight, want %+v", got, err, b.info().InFlight, want)
		}
	})
}

// Each handled event appends two more, so the log never ends. The drain must end all the same, and finish each event of its start that does
// not wait behind a bad one.
func TestDrainFinishesItsEventsAmongNewOnes(t *testing.T) {
	tier.Ordinary(t)
	orderings := []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey, rheo.OrderingPartition}
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		ordering := orderings[seed%3]
		withConfig(t, 1+random.IntN(4), rheo.GroupConfig{Ordering: ordering, MaxAttempts: -1}, func(b *testbed) {
			keys := 1 + random.IntN(20)
			var owed sync.Map
			isBlocked := make(map[string]bool)
			for i := range 200 {
				e := rheo.Event{ID: fmt.Sprint("e", i), Key: fmt.Sprint(random.IntN(keys))}
				isBad := random.IntN(70) == 0
				if isBad {
					e.ID = fmt.Sprint("bad", i)
				}
				stored, err := b.direct.Stream().Append(b.t.Context(), e)
				b.must(err)
				queue := map[rheo.Ordering]string{rheo.OrderingNone: e.ID, rheo.OrderingKey: e.Key, rheo.OrderingPartition: fmt.Sprint(stored[0].Partition)}[ordering]
				isBlocked[queue] = isBlocked[queue] || isBad
				if !isBlocked[queue] {
					owed.Store(e.ID, true)
				}
			}
			ctx, cancel := context.WithTimeout(b.t.Context(), 5*time.Minute)
			defer cancel()
			got, err := rheo.NewConsumer(b.group, func(ctx context.Context, d *rheo.Delivery) error {
				passTime(time.Duration(10+d.Sequence%7*10) * time.Millisecond)
				owed.Delete(d.ID)
				_, err := b.direct.Stream().Append(ctx, rheo.Event{Key: d.Key}, rheo.Event{Key: fmt.Sprint("new", d.Sequence%30)})
				return errors.Join(err, failIfNamedBad(ctx, d))
			}, &rheo.ConsumerOptions{Concurrency: 1 + random.IntN(10)}).Drain(ctx)
			if err != nil || got.Interrupted {
				b.t.Errorf("seed %d: %+v, %v", seed, got, err)
			}
			for id := range owed.Range {
				b.t.Fatalf("seed %d: %s was not handled", seed, id)
			}
		})
	}
}
