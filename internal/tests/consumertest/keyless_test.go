package consumertest

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

const eventsPerCall = 20

// batchReaders start eight handlers or callers of Receive, each of which takes eventsPerCall events at a time.
var batchReaders = map[string]func(b *testbed, handle rheo.BatchHandler) (stop func()){
	"a batch handler": func(b *testbed, handle rheo.BatchHandler) func() {
		return b.startBatches(handle, &rheo.ConsumerOptions{Concurrency: 8, BatchSize: eventsPerCall, BatchWait: 10 * time.Millisecond}).stop
	},
	"a receiver": func(b *testbed, handle rheo.BatchHandler) func() {
		receiver := rheo.NewReceiver(b.group, nil)
		ctx, cancel := context.WithCancel(b.t.Context())
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() {
				for {
					batch, err := receiver.Receive(ctx, eventsPerCall)
					if err != nil {
						return
					}
					if err := receiver.Settle(b.t.Context(), handle(ctx, batch), batch...); err != nil {
						b.t.Error(err)
					}
				}
			})
		}
		return func() {
			cancel()
			callers.Wait()
			b.must(receiver.Close())
		}
	},
}

// One event in a hundred has a key, which is too few to fill a call.
func TestKeylessBatchesNeedNoMoreFetches(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for name, start := range batchReaders {
		fetches := make(map[rheo.Ordering]int)
		for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingKey} {
			withConfig(t, 1, rheo.GroupConfig{Ordering: ordering}, func(b *testbed) {
				for _, key := range numbered("customer", 100) {
					b.appendFor(99, "")
					b.appendFor(1, key)
				}
				b.store.Inject(faultstore.Delay(20*time.Millisecond), faultstore.Fetch)
				// If calls ended at the same instant, the scheduler would decide how many of them share the next fetch.
				handle := func(ctx context.Context, batch []*rheo.Delivery) error {
					return workFor(ctx, time.Millisecond+time.Duration(batch[0].Sequence))
				}
				defer start(b, handle)()
				b.waitUntilFinished()
				for _, call := range b.store.Calls(faultstore.Fetch) {
					fetches[ordering] += min(len(call.Deliveries), 1)
				}
			})
		}
		const warmUp = 3
		if fetches[rheo.OrderingKey] > fetches[rheo.OrderingNone]*11/10+warmUp {
			t.Errorf("%s has needed these fetches: %v", name, fetches)
		}
	}
}

// A key's backlog arrives when the run expects events without keys. Those keep coming while the key is busy.
func TestKeyAfterKeylessBatches(t *testing.T) {
	t.Parallel()
	const backlog = 600
	for name, start := range batchReaders {
		withConfig(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
			var turn sync.Mutex
			var handled []int64
			stop := start(b, func(ctx context.Context, batch []*rheo.Delivery) error {
				if len(batch) > eventsPerCall {
					b.t.Errorf("%s has got %d events at once", name, len(batch))
				}
				keyed := slices.DeleteFunc(slices.Clone(batch), func(d *rheo.Delivery) bool { return d.Key == "" })
				if len(keyed) == 0 {
					return nil
				}
				if !turn.TryLock() {
					b.t.Errorf("%s has two calls for the key at once", name)
					return nil
				}
				defer turn.Unlock()
				for _, d := range keyed {
					handled = append(handled, d.Sequence)
				}
				return workFor(ctx, 100*time.Millisecond)
			})
			b.appendFor(1000, "")
			b.waitUntilFinished()
			b.appendFor(backlog, "alice")
			for range 100 {
				b.appendFor(5, "")
				b.pass(30 * time.Millisecond)
			}
			b.waitUntilFinished()
			stop()
			if len(handled) != backlog || !slices.IsSorted(handled) {
				b.t.Errorf("%s has handled %v", name, handled)
			}
			if _, releases := b.countReleases(); releases == 0 || releases > backlog {
				b.t.Errorf("%s has released %d events, want only the surplus of one fetch", name, releases)
			}
		})
	}
}
