package consumertest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// A client runs at most one consumer of a group at a time.
func TestOneConsumerPerGroup(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		other, err := b.direct.Stream().EnsureGroup(b.t.Context(), "another", nil)
		b.must(err)
		handler := newCalls().of(nil)
		run := b.start(handler, nil)
		synctest.Wait()
		if err := run.Run(b.t.Context()); !errors.Is(err, rheo.ErrInvalid) {
			b.t.Errorf("Run of one consumer twice: %v", err)
		}
		if err := b.start(handler, nil).wait(); !errors.Is(err, rheo.ErrInvalid) {
			b.t.Errorf("Run of two consumers of the group: %v", err)
		}
		if err := run.Health().Err; err != nil {
			b.t.Errorf("the second Run has changed the health of the first: %v", err)
		}
		ctx, cancel := context.WithTimeout(b.t.Context(), time.Second)
		defer cancel()
		if err := rheo.NewConsumer(b.client.Stream("stream").Group(other.Name()), handler, nil).Run(ctx); err != nil {
			b.t.Errorf("another group at the same time: %v", err)
		}
		b.startAnother(handler, nil).stop()
		if run.hasEnded() {
			b.t.Error("the first consumer has ended, too")
		}
		run.stop()
		b.start(handler, nil).stop() // now the group is free again
	})
}

// A consumer can run again after it has stopped.
func TestRunAgain(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		seen := newCalls()
		consumer := rheo.NewConsumer(b.group, seen.of(nil), nil)
		for _, id := range []string{"e1", "e2", "e3"} {
			b.append(id)
			ctx, cancel := context.WithTimeout(b.t.Context(), time.Second)
			if err := consumer.Run(ctx); err != nil {
				b.t.Error(err)
			}
			cancel()
		}
		expectEqual(b.t, "handled", seen.events(), []string{"e1/1", "e2/1", "e3/1"})
	})
}

// Health follows the consumer and its calls to the store.
func TestHealth(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		start := time.Now()
		run := b.start(newBlocked(time.Minute).handle, nil)
		expect := func(kind error, since time.Duration, inFlight int) {
			b.t.Helper()
			synctest.Wait()
			h := run.Health()
			if !errors.Is(h.Err, kind) || h.Since.Sub(start) != since || h.InFlight != inFlight || h.Stream != "stream" || h.Group != "group" {
				b.t.Errorf("health %+v, want %v since %v, %d in flight", h, kind, since, inFlight)
			}
		}
		if err := rheo.NewConsumer(b.group, nil, nil).Health().Err; !errors.Is(err, rheo.ErrClosed) {
			b.t.Errorf("before Run: %v", err)
		}
		expect(nil, 0, 0)
		b.append("e")
		expect(nil, 0, 1)
		time.Sleep(2500 * time.Millisecond)
		endOutage := b.store.Inject(faultstore.Fail(rheo.ErrUnavailable))
		time.Sleep(10 * time.Second)
		expect(rheo.ErrUnavailable, 3*time.Second, 1) // at the next poll
		endOutage()
		time.Sleep(time.Minute)
		if h := run.Health(); h.Err != nil || h.Since.Sub(start) <= 12*time.Second || len(b.client.Consumers()) != 1 || b.client.Consumers()[0] != h {
			b.t.Errorf("after the outage: %+v, %+v", h, b.client.Consumers())
		}
		stopped := time.Since(start)
		run.stop()
		expect(rheo.ErrClosed, stopped, 0)
		if all := b.client.Consumers(); len(all) != 0 {
			b.t.Errorf("after Run: %+v", all)
		}
	})
}

// permanentErrors are the errors of a store that waiting does not fix.
var permanentErrors = []error{rheo.ErrNotFound, rheo.ErrInvalid, rheo.ErrRefused, rheo.ErrClosed, rheo.ErrUnsupported}

// Run returns an error that waiting does not fix, after the handlers have finished.
func TestPermanentErrors(t *testing.T) {
	t.Parallel()
	for _, permanent := range permanentErrors {
		for _, op := range []faultstore.Op{faultstore.Groups, faultstore.Fetch} {
			if errors.Is(permanent, rheo.ErrRefused) && op == faultstore.Fetch {
				continue // see TestRefusalPasses
			}
			withEachStore(t, func(b *testbed) {
				b.append("e")
				fault := faultstore.Fail(fmt.Errorf("%w: %w", permanent, errors.New("error of the driver")))
				if op == faultstore.Groups { // the first call of the consumer
					b.store.Inject(fault, op)
				}
				done := false
				run := b.start(func(context.Context, *rheo.Delivery) error {
					time.Sleep(5 * time.Second)
					done = true
					return nil
				}, nil)
				if op == faultstore.Fetch {
					synctest.Wait()
					time.Sleep(time.Millisecond)
					b.store.Inject(fault, op, b.pollOperation())
				}
				if err := run.wait(); !errors.Is(err, permanent) {
					b.t.Errorf("%v from %s: Run returned %v", permanent, op, err)
				}
				if started := op == faultstore.Fetch; done != started || started && b.lag() != 0 {
					b.t.Errorf("%v from %s: handled %v", permanent, op, done)
				}
			})
		}
	}
}

func TestRunWithoutGroup(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		for _, group := range []*rheo.Group{b.client.Stream("nowhere").Group("group"), b.group.Stream().Group("nobody")} {
			if err := rheo.NewConsumer(group, newCalls().of(nil), nil).Run(b.t.Context()); !errors.Is(err, rheo.ErrNotFound) {
				b.t.Errorf("group %q of stream %q: %v", group.Name(), group.Stream().Name(), err)
			}
		}
	})
}

// If the store is closed, the consumer ends. It cannot settle the event that its handler has finished.
func TestClosedStore(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e")
		run := b.start(newBlocked(5*time.Second).handle, nil)
		synctest.Wait()
		b.store.Inject(faultstore.Fail(rheo.ErrClosed))
		if err := run.wait(); !errors.Is(err, rheo.ErrClosed) {
			b.t.Errorf("Run: %v", err)
		}
		if run.inFlight() != 0 || len(b.inner.Calls(faultstore.Settle)) != 0 {
			b.t.Errorf("%d in flight, settled %v", run.inFlight(), b.settlements())
		}
	})
}

// If a renewal finds that the store is closed, the next fetch still finds it, too, and Run returns.
func TestClosedStoreEndsRun(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.LeaseDuration = time.Second
		b.append("e")
		run := b.start(newBlocked(time.Hour).handle, &rheo.ConsumerOptions{StopTimeout: 10 * time.Second})
		time.Sleep(400 * time.Millisecond)
		b.store.Inject(faultstore.Fail(rheo.ErrClosed))
		start := time.Now()
		if err := run.wait(); !errors.Is(err, rheo.ErrClosed) || time.Since(start) > 11*time.Second {
			b.t.Errorf("Run: %v after %v", err, time.Since(start))
		}
	})
}

// Run returns when all its goroutines have ended. This test is not parallel: it looks at all goroutines of the process, in real
// time.
func TestNoGoroutineLeft(t *testing.T) {
	ignore := goleak.IgnoreCurrent()
	for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingPartition} {
		b := newTestbed(t, storeKind(*usualStore), 4, rheo.GroupConfig{Ordering: ordering})
		for p := range 4 {
			b.appendTo(p, numbered("e", 25)...)
		}
		all := make(chan struct{})
		run := b.start(countTo(100, all), nil)
		<-all
		run.stop()
		goleak.VerifyNone(t, ignore)
	}
}

// TestStartAndStop stops consumers at random moments while the store fails at random. Then a consumer must be able to finish all
// events.
func TestStartAndStop(t *testing.T) {
	t.Parallel()
	first := tier.Seed(t)
	for n := range uint64(25) {
		seed := first + n
		random := rand.New(rand.NewPCG(seed, 0))
		config := rheo.GroupConfig{
			MaxAttempts: 1000, Ordering: []rheo.Ordering{rheo.OrderingNone, rheo.OrderingPartition}[random.IntN(2)],
			MinRetryDelay: 10 * time.Millisecond, MaxRetryDelay: time.Second, // shorter than the test
		}
		withConfig(t, 3, config, func(b *testbed) { b.startAndStop(seed, random) })
	}
}

// failAtRandom fails one call of six and delays one of three.
func failAtRandom(kinds ...error) faultstore.Fault {
	return spareSuspects(func(ctx context.Context, c *faultstore.Call, next faultstore.Next) error {
		switch n := rand.IntN(12); n {
		case 0, 1, 2, 3:
			return faultstore.Delay(time.Duration(rand.IntN(300))*time.Millisecond)(ctx, c, next)
		case 4:
			return faultstore.Fail(kinds[rand.IntN(len(kinds))])(ctx, c, next)
		case 5:
			return faultstore.LoseReply(rheo.ErrAmbiguous)(ctx, c, next)
		}
		return next(ctx, c)
	})
}

// spareSuspects applies the fault only to calls without suspects. If the same event lost four leases in a row, it would become a dead
// letter.
func spareSuspects(fault faultstore.Fault) faultstore.Fault {
	return faultstore.When(func(c *faultstore.Call) bool {
		return !c.Alone &&
			!slices.ContainsFunc(c.Leases, func(l store.Lease) bool { return l.Alone }) &&
			!slices.ContainsFunc(c.Settlements, func(s store.Settlement) bool { return s.Lease.Alone })
	}, fault)
}

func (b *testbed) startAndStop(seed uint64, random *rand.Rand) {
	for p := range 3 {
		b.appendTo(p, numbered("e", 30)...)
	}
	upTo := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
	b.timing.LeaseDuration, b.timing.PollInterval = time.Second, 100*time.Millisecond
	fixFetch := b.store.Inject(failAtRandom(rheo.ErrUnavailable, rheo.ErrAmbiguous), faultstore.Fetch)
	fixLeases := b.store.Inject(
		failAtRandom(rheo.ErrUnavailable, rheo.ErrAmbiguous, rheo.ErrRefused, rheo.ErrStaleLease), faultstore.Renew, faultstore.Settle)
	for range 8 {
		options := &rheo.ConsumerOptions{
			Concurrency: 1 + random.IntN(4), MaxInFlight: 4 + random.IntN(30), StopTimeout: 1 + upTo(500*time.Millisecond),
		}
		run, another := b.start(moody, options), b.startAnother(moody, options)
		time.Sleep(upTo(2 * time.Second))
		run.cancel()
		if random.IntN(2) == 0 {
			another.cancel()
		}
		run.stop()
		another.stop()
		if n := run.inFlight() + another.inFlight(); n != 0 {
			b.t.Errorf("seed %d: %d in flight after Run", seed, n)
		}
	}
	fixFetch()
	fixLeases()
	run := b.start(newCalls().of(nil), nil)
	time.Sleep(time.Minute)
	run.stop()
	if info := b.info(); info.Lag != 0 || info.InFlight != 0 || info.DeadLetters != 0 {
		b.t.Errorf("seed %d: at the end: %+v", seed, info)
	}
}

// moody is a handler that takes some time and sometimes retries, releases or panics.
func moody(ctx context.Context, _ *rheo.Delivery) error {
	select {
	case <-time.After(time.Duration(rand.IntN(200)) * time.Millisecond):
	case <-ctx.Done():
		return ctx.Err()
	}
	switch rand.IntN(8) {
	case 0:
		return rheo.RetryAfter(time.Duration(rand.IntN(500))*time.Millisecond, errHandler)
	case 1:
		return rheo.Release(0)
	case 2:
		panic("moody")
	}
	return nil
}
