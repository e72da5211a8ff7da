package consumertest

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// startFast starts a consumer that has handled many events in no time, and so fetches as many as MaxInFlight allows.
// That lasts for less than 100 ms.
func (b *testbed) startFast(handler rheo.Handler, options *rheo.ConsumerOptions) *running {
	b.append(numbered("fast", 200)...)
	// Without a backlog, PostgreSQL's consumers prefetch for the time of one fetch. So that must not be zero.
	defer b.store.Inject(faultstore.Delay(time.Millisecond), faultstore.Fetch)()
	run := b.start(func(ctx context.Context, d *rheo.Delivery) error {
		if strings.HasPrefix(d.ID, "fast") {
			return nil
		}
		return handler(ctx, d)
	}, options)
	for b.lag() > 0 {
		time.Sleep(time.Millisecond)
	}
	time.Sleep(5 * time.Millisecond) // for the last fetch
	return run
}

// Two processes share slow events evenly, although each could hold all of them.
func TestSlowEventsAreSharedEvenly(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append(numbered("e", 100)...)
		first, second := newCalls(), newCalls()
		one := b.start(first.of(newBlocked(time.Minute).handle), nil)
		another := b.startAnother(second.of(newBlocked(time.Minute).handle), nil)
		time.Sleep(5*time.Minute + time.Second)
		b.expectLag(0)
		one.stop()
		another.stop()
		if a, c := len(first.list()), len(second.list()); a != 50 || c != 50 {
			b.t.Errorf("%d and %d events", a, c)
		}
	})
}

// A process that has fetched many events because they were fast gives them back when the next ones are slow.
func TestSlowEventsAfterFastOnes(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	withEachStore(t, func(b *testbed) {
		b.append(numbered("fast", 10_000)...)
		b.append(numbered("slow", 200)...)
		b.append(numbered("fast again", 1000)...) // near the end of the log, PostgreSQL asks for a short prefetch
		slow := make([]atomic.Int64, 2)           // the slow events that each process has begun
		handlerOf := func(process int) rheo.Handler {
			return func(_ context.Context, d *rheo.Delivery) error {
				if strings.HasPrefix(d.ID, "fast") {
					time.Sleep(time.Millisecond)
					return nil
				}
				slow[process].Add(1)
				time.Sleep(30 * time.Second)
				return nil
			}
		}
		run := b.start(handlerOf(0), nil)
		for slow[0].Load() < 10 {
			time.Sleep(time.Millisecond)
		}
		synctest.Wait()
		if n := run.inFlight(); n < 200 {
			b.t.Errorf("the first process holds %d events, so it has too few to give back", n)
		}
		another := b.startAnother(handlerOf(1), nil)
		time.Sleep(2 * time.Second)
		if n := slow[1].Load(); n != 10 {
			b.t.Errorf("after 2 s, the second process works on %d events", n)
		}
		time.Sleep(5 * time.Minute)
		b.expectLag(0)
		run.stop()
		another.stop()
		if n := slow[0].Load(); n < 90 || n > 110 || slow[1].Load() != 200-n {
			b.t.Errorf("%d and %d slow events", n, slow[1].Load())
		}
	})
}

// Processes have handled quick events. Then one slow event comes for each handler. If the quick ones go on, each
// process in turn may prefetch the slow ones for a moment.
func TestSlowJobsReachIdleProcesses(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for seed := range uint64(9) {
		random := rand.New(rand.NewPCG(seed, 0))
		processes := 3 + random.IntN(8)
		options := &rheo.ConsumerOptions{Concurrency: 1 + random.IntN(10), IgnoreOutages: true}
		scene := []struct {
			pause  time.Duration // before the slow events
			goesOn bool
			most   time.Duration
		}{{time.Second, false, 10 * time.Millisecond}, {0, false, time.Second}, {0, true, 3 * time.Second}}[seed%3]
		withEachStore(t, func(b *testbed) {
			b.store.Inject(faultstore.Delay(5*time.Millisecond), faultstore.Fetch)
			var begun atomic.Int64
			for range processes {
				defer b.startAnother(func(_ context.Context, d *rheo.Delivery) error { //nolint:gocritic // all run until the test ends
					if strings.HasPrefix(d.ID, "slow") {
						begun.Add(1)
						time.Sleep(10 * time.Second)
					}
					time.Sleep(time.Millisecond)
					return nil
				}, options).stop()
			}
			appendQuick := func(d time.Duration) {
				for range d / (50 * time.Millisecond) {
					b.append(make([]string, 20)...)
					time.Sleep(50 * time.Millisecond)
				}
			}
			appendQuick(2 * time.Second)
			time.Sleep(scene.pause)
			jobs := processes * options.Concurrency
			b.append(numbered("slow", jobs)...)
			if scene.goesOn {
				appendQuick(scene.most)
			} else {
				time.Sleep(scene.most)
			}
			if n := begun.Load(); n != int64(jobs) {
				b.t.Errorf("seed %d: after %v, %d of %d slow events have begun", seed, scene.most, n, jobs)
			}
		})
	}
}
