package consumertest

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// A process holds only the events that its slow handlers work on. If the handlers are fast, MaxInFlight limits how many it holds.
func TestMaxInFlightAndConcurrency(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, test := range []struct {
		kind                  storeKind
		concurrency, inFlight int
		work                  time.Duration // of a handler
		want                  int64
	}{
		{likePostgres, 1, 1, time.Second, 1},
		{likePostgres, 3, 100, time.Second, 3},
		{likePostgres, 10, 100, time.Second, 10},
		{plain, 10, 100, time.Second, 11}, // within 100 ms, one of the handlers begins another event
		{likePostgres, 1, 1, 0, 1},
		{likePostgres, 1, 20, 0, 20},
		{likePostgres, 10, 20, 0, 20},
		{plain, 10, 20, 0, 20},
	} {
		withStore(t, test.kind, 4, rheo.GroupConfig{}, func(b *testbed) {
			for p := range 4 {
				b.appendTo(p, numbered("e", 50)...)
			}
			if test.work == 0 {
				b.store.Inject(faultstore.Delay(time.Second), faultstore.Settle) // until then, the process holds the event
			}
			seen := newCalls()
			most := int64(0)
			run := b.start(seen.of(newBlocked(test.work).handle), &rheo.ConsumerOptions{Concurrency: test.concurrency, MaxInFlight: test.inFlight})
			time.Sleep(250 * time.Millisecond) // look between two calls, when no acknowledgement is waiting for its batch
			for range 500 {
				time.Sleep(500 * time.Millisecond)
				most = max(most, b.info().InFlight)
			}
			run.stop()
			if b.lag() != 0 || len(seen.list()) != 200 {
				b.t.Errorf("%+v: lag %d, %d handled", test, b.lag(), len(seen.list()))
			}
			if most != test.want || test.work > 0 && seen.mostAtOnce() != test.concurrency {
				b.t.Errorf("%+v: %d leased and %d handled at once", test, most, seen.mostAtOnce())
			}
		})
	}
}

// The next events are there when a handler returns, also if the store needs some time.
func TestFetchAhead(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for inFlight, want := range map[int]time.Duration{
		1: 1000*20*time.Millisecond + 1001*2*10*time.Millisecond, // each event waits for a settle and a fetch
		0: 1000*20*time.Millisecond + 100*time.Millisecond,       // only the first events do
	} {
		withEachStore(t, func(b *testbed) {
			want := want
			if b.kind == likePostgres && inFlight == 0 { // the last 200 are no backlog, so they stay free for idle processes
				want += 200 * 10 * time.Millisecond
			}
			b.store.Inject(faultstore.Delay(10*time.Millisecond), faultstore.Fetch, faultstore.Settle)
			b.append(numbered("e", 1000)...)
			start := time.Now()
			all := make(chan struct{})
			count := countTo(1000, all)
			run := b.start(func(ctx context.Context, d *rheo.Delivery) error {
				time.Sleep(20 * time.Millisecond)
				return count(ctx, d)
			}, &rheo.ConsumerOptions{Concurrency: 1, MaxInFlight: inFlight})
			<-all
			run.stop()
			if took := time.Since(start); took > want {
				b.t.Errorf("MaxInFlight %d: took %v, want %v at most", inFlight, took, want)
			}
		})
	}
}

// If handlers are fast, each fetch has many events.
func TestFastHandlersGetLargeBatches(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withConfig(t, 4, rheo.GroupConfig{}, func(b *testbed) {
		for p := range 4 {
			b.appendTo(p, numbered("e", 5000)...)
		}
		b.store.Inject(faultstore.Delay(time.Millisecond), faultstore.Fetch)
		all := make(chan struct{})
		run := b.start(countTo(20_000, all), nil)
		<-all
		run.stop()
		if fetches := b.store.Count(faultstore.Fetch); fetches > 100 {
			b.t.Errorf("%d fetches for 20,000 events", fetches)
		}
	})
}

// No event waits for a timer: as long as there are events, no time passes.
func TestNoEventWaitsForTimer(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, test := range []struct {
		events   int
		ordering rheo.Ordering
		options  rheo.ConsumerOptions
	}{
		{10_000, rheo.OrderingNone, rheo.ConsumerOptions{Concurrency: 1}},
		{1000, rheo.OrderingNone, rheo.ConsumerOptions{Concurrency: 1, MaxInFlight: 1}},
		{1000, rheo.OrderingNone, rheo.ConsumerOptions{}},
		{1000, rheo.OrderingPartition, rheo.ConsumerOptions{}},
		{1000, rheo.OrderingPartition, rheo.ConsumerOptions{Concurrency: 1, MaxInFlight: 1}},
	} {
		withConfig(t, 2, rheo.GroupConfig{Ordering: test.ordering}, func(b *testbed) {
			b.appendTo(0, numbered("e", test.events/2)...)
			b.appendTo(1, numbered("e", test.events/2)...)
			start := time.Now()
			all := make(chan struct{})
			run := b.start(countTo(test.events, all), &test.options)
			<-all
			run.stop()
			if took := time.Since(start); took != 0 || b.lag() != 0 {
				b.t.Errorf("%+v: took %v, lag %d", test, took, b.lag())
			}
		})
	}
}

// countTo returns a handler that closes all when it gets the n-th event.
func countTo(n int, all chan struct{}) rheo.Handler {
	var mu sync.Mutex
	return func(context.Context, *rheo.Delivery) error {
		mu.Lock()
		defer mu.Unlock()
		n--
		if n == 0 {
			close(all)
		}
		return nil
	}
}

// If the store is slow, each settle has more events, and no event waits longer.
func TestSettleBatches(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append(numbered("e", 1000)...)
		b.store.Inject(faultstore.Delay(100*time.Millisecond), faultstore.Settle)
		all := make(chan struct{})
		count := countTo(1000, all)
		start := time.Now()
		run := b.start(func(ctx context.Context, d *rheo.Delivery) error {
			time.Sleep(10 * time.Millisecond)
			return count(ctx, d)
		}, &rheo.ConsumerOptions{Concurrency: 50, MaxInFlight: 1000})
		<-all
		run.stop()
		// 1000 events of 10 ms, 50 at the same time, take 200 ms. That is the time of two settles. The third has the rest.
		calls := b.store.Calls(faultstore.Settle)
		if took := time.Since(start); took > 510*time.Millisecond || len(calls) > 4 {
			b.t.Errorf("%d settles in %v", len(calls), took)
		}
		for i, c := range calls[1:] {
			if i < len(calls)-2 && len(c.Settlements) < 400 {
				b.t.Errorf("settle %d has %d events", i+2, len(c.Settlements))
			}
			if overlap := calls[i].At.Add(calls[i].Took).After(c.At); overlap {
				b.t.Errorf("settle %d began before the previous one had ended", i+2)
			}
		}
		b.expectLag(0)
	})
}

// A consumer can hold more events than one request may have.
func TestMoreThanOneRequest(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.LeaseDuration = 3 * time.Second
		const events = 2 * store.MaxBatch
		b.append(numbered("e", events/2)...)
		b.append(numbered("f", events/2)...)
		run := b.startBatches(func(context.Context, []*rheo.Delivery) error {
			time.Sleep(2500 * time.Millisecond)
			return nil
		}, &rheo.ConsumerOptions{Concurrency: 2, BatchSize: store.MaxBatch})
		synctest.Wait()
		if n := run.inFlight(); n != events {
			b.t.Errorf("%d in flight", n)
		}
		time.Sleep(2200 * time.Millisecond)
		run.stop()
		if info := b.info(); info.Lag != 0 || info.InFlight != 0 {
			b.t.Errorf("lag %d, %d leased", info.Lag, info.InFlight)
		}
		renewed := 0
		for _, c := range b.store.Calls(faultstore.Renew) {
			renewed += len(c.Leases)
		}
		if n := b.store.Count(faultstore.Renew); n != 4 || renewed != 2*events {
			b.t.Errorf("%d renewals of %d leases", n, renewed)
		}
	})
}

// Two processes share the events of a group, and each event is handled once.
func TestTwoConsumersShareEvents(t *testing.T) {
	t.Parallel()
	withConfig(t, 4, rheo.GroupConfig{}, func(b *testbed) {
		const events = 400
		all := make(chan struct{})
		var mu sync.Mutex
		handled, shares := make(map[string]int), make([]int, 2)
		handlerOf := func(consumer int) rheo.Handler {
			return func(_ context.Context, d *rheo.Delivery) error {
				time.Sleep(10 * time.Millisecond)
				mu.Lock()
				defer mu.Unlock()
				handled[d.ID]++
				shares[consumer]++
				if len(handled) == events {
					close(all)
				}
				return nil
			}
		}
		options := &rheo.ConsumerOptions{Concurrency: 2, MaxInFlight: 4}
		first, second := b.start(handlerOf(0), options), b.startAnother(handlerOf(1), options)
		for p := range 4 {
			b.appendTo(p, numbered(string(rune('a'+p)), events/4)...)
		}
		<-all
		first.stop()
		second.stop()
		for id, n := range handled {
			if n != 1 {
				b.t.Errorf("%s was handled %d times", id, n)
			}
		}
		if b.lag() != 0 || shares[0] < 50 || shares[1] < 50 {
			b.t.Errorf("lag %d, shares %v", b.lag(), shares)
		}
	})
}

func TestRoundRobinKeepsHandlersBusy(t *testing.T) {
	t.Parallel()
	const handlers, rounds, keys = 5, 100, 50
	withConfig(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
		b.store.Inject(faultstore.Delay(150*time.Millisecond), faultstore.Fetch)
		b.appendEach("e", 1500, withKeys("customer", keys))
		handled := newCalls()
		run := b.start(handled.of(callOf(usualCall)), &rheo.ConsumerOptions{Concurrency: handlers})
		b.pass(rounds * usualCall) // it has switched to round-robin by now
		before := len(handled.list())
		b.pass(rounds * usualCall)
		calls := len(handled.list()) - before
		run.stop()
		if calls < handlers*rounds*9/10 {
			t.Errorf("the handlers made %d of %d possible calls", calls, handlers*rounds)
		}
	})
}
