package consumertest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
)

// startForType runs a group that is named after the only event type that it wants.
func (b *testbed) startForType(name string, handler rheo.Handler) *running {
	b.t.Helper()
	group, err := b.group.Stream().EnsureGroup(b.t.Context(), name, &rheo.GroupConfig{Filter: rheo.Filter{Types: []string{name}}})
	b.must(err)
	return b.run(rheo.NewConsumer(group, handler, nil))
}

// appendLive appends n events of a type, 100 per second, and returns the last one.
func (b *testbed) appendLive(n int, eventType string) (last rheo.Event) {
	b.t.Helper()
	for range n {
		b.pass(10 * time.Millisecond)
		stored, err := b.direct.Stream().Append(b.t.Context(), rheo.Event{Type: eventType})
		b.must(err)
		last = stored[0]
	}
	return last
}

func TestGroupsAreNotWokenForOtherTypes(t *testing.T) {
	t.Parallel()
	const groups, seconds = 10, 3
	withEachStore(t, func(b *testbed) {
		runs := make([]*running, groups)
		for i, name := range numbered("rare", groups) {
			runs[i] = b.startForType(name, newCalls().of(nil))
		}
		defer stopAll(runs)
		b.appendLive(20, "frequent")
		before := b.store.Count(faultstore.Fetch)
		last := b.appendLive(100*seconds, "frequent")
		fetches := b.store.Count(faultstore.Fetch) - before
		if fetches > groups*(seconds+1) {
			t.Errorf("%d fetches, want one for each group and poll", fetches)
		}

		began := time.Now()
		b.must(b.group.Stream().Group("rare1").Wait(b.t.Context(), last))
		if time.Since(began) > 100*time.Millisecond {
			t.Errorf("Wait needed %v for an event that the group skips", time.Since(began))
		}
	})
}

func TestUnwantedEventsAreSkippedAtTheNextPoll(t *testing.T) {
	t.Parallel()
	withStore(t, likePostgres, 8, rheo.GroupConfig{}, func(b *testbed) {
		defer b.startForType("rare", newCalls().of(nil)).stop()
		defer b.startForType("other", newCalls().of(nil)).stop()
		for range 5 {
			b.appendLive(100, "frequent")
			b.pass(time.Second + time.Millisecond)
			info, err := b.group.Stream().Group("rare").Info(b.t.Context())
			b.must(err)
			if info.Unfinished != 0 {
				t.Errorf("%d events were not skipped within a poll interval", info.Unfinished)
			}
		}
	})
}

func TestRetriesDoNotEndSelectiveWakeUps(t *testing.T) {
	t.Parallel()
	withStore(t, likePostgres, 1, rheo.GroupConfig{}, func(b *testbed) {
		defer b.startForType("other", succeed).stop()
		defer b.startForType("rare", func(_ context.Context, d *rheo.Delivery) error {
			if d.Attempt < 15 {
				return rheo.RetryAfter(time.Millisecond, errHandler)
			}
			return nil
		}).stop()
		b.appendLive(20, "frequent")
		b.pass(time.Second)
		b.appendLive(1, "rare")
		b.pass(100 * time.Millisecond)
		before := b.store.Count(faultstore.Fetch)
		b.appendLive(20, "frequent")
		fetches := b.store.Count(faultstore.Fetch) - before
		if fetches > 0 {
			t.Errorf("%d fetches between two polls, for events that no group wants", fetches)
		}
	})
}

func TestLoneGroupFetchesOnceForEachEvent(t *testing.T) {
	t.Parallel()
	withPlainStore(t, func(b *testbed) {
		defer b.startForType("rare", newCalls().of(nil)).stop()
		b.pass(time.Millisecond)
		before := b.store.Count(faultstore.Fetch)
		b.appendLive(50, "frequent")
		fetches := b.store.Count(faultstore.Fetch) - before
		reads := b.store.Count(faultstore.Read)
		if fetches > 50 || reads > 0 {
			t.Errorf("%d fetches and %d reads for 50 events, want at most 50 and none", fetches, reads)
		}
	})
}

func TestGroupsAreNotWokenForOtherPayloads(t *testing.T) {
	t.Parallel()
	withPlainStore(t, func(b *testbed) {
		var handled atomic.Int64
		var runs []*running
		for _, country := range []string{"DE", "FR"} {
			filter := rheo.Filter{Where: []rheo.Condition{{Field: "payload", Op: "=", Value: country}}}
			group, err := b.group.Stream().EnsureGroup(t.Context(), country, &rheo.GroupConfig{Filter: filter})
			b.must(err)
			runs = append(runs, b.run(rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error {
				handled.Add(1)
				return nil
			}, nil)))
		}
		defer stopAll(runs)
		b.appendLive(20, "order")
		before := b.store.Count(faultstore.Fetch)
		b.appendLive(50, "order")
		_, err := b.direct.Stream().Append(t.Context(), rheo.Event{Type: "order", Payload: rheo.JSON("FR")})
		b.must(err)
		b.pass(50 * time.Millisecond)
		fetches := b.store.Count(faultstore.Fetch) - before
		if fetches > 2 || handled.Load() != 1 {
			t.Errorf("%d fetches have found %d events, want at most 2 that find 1", fetches, handled.Load())
		}
	})
}

// No event waits for a poll, whatever happens to the shared read: bursts, failures, and consumers that come and go.
func TestSelectedEventsArrivePromptly(t *testing.T) {
	t.Parallel()
	for seed := range uint64(6) {
		random := rand.New(rand.NewPCG(seed, 0))
		withStore(t, plain, 1+int(seed%3), rheo.GroupConfig{}, func(b *testbed) {
			var unhandled atomic.Int64
			handler := func(_ context.Context, d *rheo.Delivery) error {
				if time.Since(d.Timestamp) > 50*time.Millisecond {
					t.Errorf("seed %d: an event of type %s waited %v", seed, d.Type, time.Since(d.Timestamp))
				}
				unhandled.Add(-1)
				return nil
			}
			types := numbered("rare", 3)
			runs := make([]*running, len(types))
			for i, name := range types {
				runs[i] = b.startForType(name, handler)
			}
			for range 100 {
				i := random.IntN(len(types))
				switch random.IntN(10) {
				case 0:
					runs[i].stop()
					runs[i] = b.startForType(types[i], handler)
				case 1:
					b.store.Inject(faultstore.Times(1, faultstore.Fail(rheo.ErrUnavailable)), faultstore.Read)
				case 2:
					b.append(numbered(fmt.Sprint(random.Int(), "-"), 250)...)
				case 3:
					b.pass(time.Duration(random.IntN(2000)) * time.Millisecond)
				case 4, 5, 6:
					b.appendLive(random.IntN(10), "frequent")
				default:
					unhandled.Add(1)
					b.appendLive(1, types[i])
				}
			}
			b.pass(100 * time.Millisecond)
			stopAll(runs)
			if unhandled.Load() != 0 {
				t.Errorf("seed %d: %d events were not handled", seed, unhandled.Load())
			}
		})
	}
}
