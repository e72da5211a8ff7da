package consumertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// batchCalls records the calls of a batch handler.
type batchCalls struct {
	start time.Time
	mu    sync.Mutex
	all   []string // such as "e1,e2 after 1s"
}

func newBatchCalls() *batchCalls { return &batchCalls{start: time.Now()} }

// of returns a handler that records its calls. If handler is nil, it finishes all events.
func (c *batchCalls) of(handler rheo.BatchHandler) rheo.BatchHandler {
	return func(ctx context.Context, batch []*rheo.Delivery) error {
		c.mu.Lock()
		c.all = append(c.all, fmt.Sprintf("%s after %v", strings.Join(idsOf(batch), ","), time.Since(c.start)))
		c.mu.Unlock()
		if handler == nil {
			return nil
		}
		return handler(ctx, batch)
	}
}

func (c *batchCalls) list() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.all)
}

func idsOf(batch []*rheo.Delivery) (ids []string) {
	for _, d := range batch {
		ids = append(ids, d.ID)
	}
	return ids
}

// A handler gets a batch when it is full, or BatchWait after its first event.
func TestBatches(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append(numbered("e", 8)...)
		seen := newBatchCalls()
		run := b.startBatches(seen.of(nil), &rheo.ConsumerOptions{BatchSize: 3, BatchWait: 10 * time.Second})
		time.Sleep(4 * time.Second)
		b.append("f1") // fills the batch that has waited since 0 s
		time.Sleep(time.Second)
		b.append("f2") // waits from 5 s on
		time.Sleep(9 * time.Second)
		b.append("f3")
		time.Sleep(time.Minute)
		run.stop()
		expectEqual(b.t, "batches", sorted(seen.list()), []string{"e1,e2,e3 after 0s", "e4,e5,e6 after 0s", "e7,e8,f1 after 4s", "f2,f3 after 15s"})
		b.expectLag(0)
	})
}

// The events that arrive while all handlers are busy make one batch, which doesn't wait for BatchWait again.
func TestBatchGrowsWhileHandlersAreBusy(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		seen := newBatchCalls()
		run := b.startBatches(seen.of(func(context.Context, []*rheo.Delivery) error {
			time.Sleep(10 * time.Second)
			return nil
		}), &rheo.ConsumerOptions{Concurrency: 1})
		for _, id := range numbered("e", 6) {
			b.append(id)
			time.Sleep(2 * time.Second)
		}
		time.Sleep(time.Minute)
		run.stop()
		expectEqual(b.t, "batches", seen.list(), []string{"e1 after 1s", "e2,e3,e4,e5,e6 after 11.1s"})
	})
}

// A full batch does not wait for a timer, also if MaxInFlight leaves only just enough room.
func TestFullBatchesDoNotWait(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, test := range []struct{ concurrency, size, inFlight int }{{1, 1, 1}, {1, 10, 10}, {4, 10, 15}, {10, 100, 0}, {1, 1000, 1000}} {
		withConfig(t, 2, rheo.GroupConfig{}, func(b *testbed) {
			b.appendTo(0, numbered("e", 1000)...)
			b.appendTo(1, numbered("e", 1000)...)
			start := time.Now()
			all := make(chan struct{})
			count := countTo(2000, all)
			run := b.startBatches(func(ctx context.Context, batch []*rheo.Delivery) error {
				if len(batch) != test.size {
					b.t.Errorf("%+v: a batch of %d", test, len(batch))
				}
				for _, d := range batch {
					_ = count(ctx, d)
				}
				return nil
			}, &rheo.ConsumerOptions{Concurrency: test.concurrency, BatchSize: test.size, MaxInFlight: test.inFlight, BatchWait: time.Hour})
			<-all
			run.stop()
			if took := time.Since(start); took != 0 || b.lag() != 0 {
				b.t.Errorf("%+v: took %v, lag %d", test, took, b.lag())
			}
		})
	}
}

// The result of a batch handler applies to all events. With BatchErrors, each event has its own. One call to the store settles
// all.
func TestBatchOutcomes(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name    string
		result  error
		settled string
		dead    []string
	}{
		{"nil", nil, "acknowledge e1, acknowledge e2, acknowledge e3, acknowledge e4, acknowledge e5", nil},
		{"error", errHandler, "retry e1, retry e2, retry e3, retry e4, retry e5", nil},
		{"release", rheo.Release(time.Hour), "release e1, release e2, release e3, release e4, release e5", nil},
		{
			"each",
			rheo.BatchErrors{nil, errHandler, rheo.Reject(errHandler), rheo.RetryAfter(time.Hour, errHandler), nil},
			"acknowledge e1, retry e2, reject e3, retry e4, acknowledge e5",
			[]string{"e3: error of the handler"},
		},
		{
			"each, wrapped", fmt.Errorf("wrapped: %w", rheo.BatchErrors{nil, nil, nil, nil, errHandler}),
			"acknowledge e1, acknowledge e2, acknowledge e3, acknowledge e4, retry e5", nil,
		},
	} {
		withConfig(t, 1, rheo.GroupConfig{MinRetryDelay: time.Hour}, func(b *testbed) {
			b.append(numbered("e", 5)...)
			handler := func(context.Context, []*rheo.Delivery) error { return test.result }
			run := b.startBatches(handler, &rheo.ConsumerOptions{BatchSize: 5, BatchWait: time.Hour})
			time.Sleep(time.Second)
			run.stop()
			if settled := strings.Join(b.settlements(), ", "); settled != test.settled {
				b.t.Errorf("%s: settled %s, want %s", test.name, settled, test.settled)
			}
			if n := b.store.Count(faultstore.Settle); n != 1 {
				b.t.Errorf("%s: %d settles", test.name, n)
			}
			expectEqual(b.t, test.name, b.deadLetters(), test.dead)
		})
	}
}

// If a batch handler panics or returns a wrong number of results, all events of the batch are retried.
func TestBrokenBatchHandler(t *testing.T) {
	t.Parallel()
	for name, handler := range map[string]rheo.BatchHandler{
		"panic":      func(context.Context, []*rheo.Delivery) error { panic("in the handler") },
		"miscount":   func(context.Context, []*rheo.Delivery) error { return make(rheo.BatchErrors, 2) },
		"no results": func(context.Context, []*rheo.Delivery) error { return rheo.BatchErrors(nil) },
		"bad error":  func(context.Context, []*rheo.Delivery) error { return rheo.BatchErrors{nil, nil, panicking{}} },
	} {
		withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
			b.append(numbered("e", 3)...)
			run := b.startBatches(handler, &rheo.ConsumerOptions{BatchSize: 3})
			time.Sleep(time.Second)
			run.stop()
			expectEqual(b.t, name, b.settlements(), []string{"reject e1", "reject e2", "reject e3"}) // their only attempt
			if n := len(b.logs.at(slog.LevelError, "")); n != 1 {
				b.t.Errorf("%s: %d errors logged", name, n)
			}
			if dead := b.deadLetters(); len(dead) != 3 {
				b.t.Errorf("%s: dead letters %v", name, dead)
			}
		})
	}
}

// panicking is an error whose method panics.
type panicking struct{}

func (panicking) Error() string { panic("in Error") }

func TestBatchErrorsText(t *testing.T) {
	t.Parallel()
	err := rheo.BatchErrors{nil, errHandler, nil, rheo.Release(0)}
	if got, want := err.Error(), "event 2 of 4: error of the handler\nevent 4 of 4: release"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// While a batch handler works, all its leases are renewed. If some are lost, their results do not count. If all are lost, the
// context ends.
func TestBatchLosesLeases(t *testing.T) {
	t.Parallel()
	for _, all := range []bool{false, true} {
		withGroup(t, func(b *testbed) {
			b.timing.LeaseDuration = 10 * time.Second
			b.append("e1", "e2", "e3")
			lost := []string{"e2"}
			if all {
				lost = []string{"e1", "e2", "e3"}
			}
			handled := make(chan struct{})
			run := b.startBatches(func(ctx context.Context, batch []*rheo.Delivery) error {
				defer close(handled)
				time.Sleep(62 * time.Second) // with a renewal every 5 s
				b.takeAway(lost)
				time.Sleep(5 * time.Second)
				if ended := ctx.Err() != nil; ended != all || ended && !errors.Is(context.Cause(ctx), rheo.ErrStaleLease) {
					b.t.Errorf("lost %v: the context ended with %v", lost, context.Cause(ctx))
				}
				return nil
			}, &rheo.ConsumerOptions{Concurrency: 1, BatchSize: 3, MaxInFlight: 3}) // without room to fetch the events again
			<-handled
			synctest.Wait()
			if all {
				expectEqual(b.t, "settled", b.settlements(), nil)
			} else {
				expectEqual(b.t, "settled", b.settlements(), []string{"acknowledge e1", "acknowledge e3"})
			}
			run.stop()
		})
	}
}

// takeAway delivers events to another process, which rejects them.
func (b *testbed) takeAway(ids []string) {
	b.t.Helper()
	_, err := b.direct.Replay(b.t.Context(), rheo.Filter{IDs: ids})
	b.must(err)
	b.settle(store.Reject, b.fetch(10)...)
}

// If a process dies before its batch is settled, all events of the batch come again.
func TestCrashDeliversBatchAgain(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.LeaseDuration = 10 * time.Second
		b.append(numbered("e", 4)...)
		first := newBatchCalls()
		options := &rheo.ConsumerOptions{BatchSize: 4}
		run := b.startBatches(first.of(func(context.Context, []*rheo.Delivery) error {
			b.store.Inject(faultstore.Fail(rheo.ErrUnavailable)) // from now on the store hears nothing from this process
			return nil
		}), options)
		synctest.Wait()
		second := newBatchCalls()
		attempts := make(chan int, 4)
		survivor := b.run(rheo.NewBatchConsumer(b.direct, second.of(func(_ context.Context, batch []*rheo.Delivery) error {
			for _, d := range batch {
				attempts <- d.Attempt
			}
			return nil
		}), options))
		time.Sleep(time.Minute)
		survivor.stop()
		run.stop()
		if all := second.list(); len(first.list()) != 1 || len(all) != 1 || !strings.HasPrefix(all[0], "e1,e2,e3,e4 after") {
			b.t.Errorf("batches %v, then %v", first.list(), all)
		}
		for range len(attempts) {
			if attempt := <-attempts; attempt != 1 {
				b.t.Errorf("attempt %d", attempt)
			}
		}
		b.expectLag(0)
	})
}

// When the consumer stops, it gives back the events that wait for a batch, and waits for the batches that are handled.
func TestStopWithBatches(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append(numbered("e", 5)...)
		seen := newBatchCalls()
		run := b.startBatches(seen.of(func(context.Context, []*rheo.Delivery) error {
			time.Sleep(10 * time.Second)
			return nil
		}), &rheo.ConsumerOptions{Concurrency: 2, BatchSize: 3, BatchWait: time.Hour})
		time.Sleep(time.Second)
		synctest.Wait() // a poll is due now, and could fetch what the stop gives back
		run.cancel()
		synctest.Wait()
		expectEqual(b.t, "given back", sorted(b.settlements()), []string{"release e4", "release e5"})
		if run.hasEnded() {
			b.t.Error("Run has not waited for the handler")
		}
		if err := run.wait(); err != nil || b.lag() != 2 || run.inFlight() != 0 {
			b.t.Errorf("%v, lag %d", err, b.lag())
		}
		expectEqual(b.t, "batches", seen.list(), []string{"e1,e2,e3 after 0s"})
	})
}

// In an ordered group, a batch has the events of a partition in order. If one is retried, it comes alone. The later ones come again,
// too, although the handler has finished them.
func TestOrderedBatches(t *testing.T) {
	t.Parallel()
	withConfig(t, 2, inOrder, func(b *testbed) {
		b.appendTo(0, numbered("e", 5)...)
		b.appendTo(1, numbered("f", 2)...)
		seen := newBatchCalls()
		failed := false
		run := b.startBatches(seen.of(func(_ context.Context, batch []*rheo.Delivery) error {
			results := make(rheo.BatchErrors, len(batch))
			if i := slices.Index(idsOf(batch), "e3"); i >= 0 && !failed {
				failed = true
				results[i] = rheo.RetryAfter(0, errHandler)
			}
			return results
		}), &rheo.ConsumerOptions{BatchSize: 10, Concurrency: 1})
		time.Sleep(time.Minute)
		run.stop()
		expectEqual(b.t, "batches", seen.list(), []string{"e1,e2,e3,e4,e5,f1,f2 after 1s", "e3 after 2s", "e4,e5 after 2s"})
		expectEqual(b.t, "settled", b.settlements()[:7], []string{
			"acknowledge e1", "acknowledge e2", "retry e3", "release e4", "release e5", "acknowledge f1", "acknowledge f2",
		})
		b.expectLag(0)
	})
}

// In an ordered group, the events that one fetch has leased of a partition stay in one batch. If they do not fit, they wait for
// the next.
func TestOrderedBatchesAreNotSplit(t *testing.T) {
	t.Parallel()
	withConfig(t, 3, inOrder, func(b *testbed) {
		b.appendTo(0, numbered("e", 6)...)
		seen := newBatchCalls()
		run := b.startBatches(seen.of(func(context.Context, []*rheo.Delivery) error {
			time.Sleep(10 * time.Second)
			return nil
		}), &rheo.ConsumerOptions{Concurrency: 3, BatchSize: 4})
		time.Sleep(500 * time.Millisecond)
		b.appendTo(1, numbered("f", 3)...)
		time.Sleep(500 * time.Millisecond)
		b.appendTo(2, numbered("g", 3)...)
		time.Sleep(time.Minute)
		run.stop()
		expectEqual(b.t, "batches", seen.list(), []string{
			"e1,e2,e3,e4 after 0s", "f1,f2,f3 after 1s", "g1,g2,g3 after 2s", "e5,e6 after 10.1s",
		})
		b.expectLag(0)
	})
}

// If one event makes each of its batches fail, the other events fail only once, because each comes alone after that.
func TestOneEventFailsItsBatches(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingPartition} {
		config := rheo.GroupConfig{Ordering: ordering, MaxAttempts: 5}
		withConfig(t, 2, config, func(b *testbed) {
			b.appendTo(0, numbered("e", 50)...)
			b.appendTo(1, numbered("f", 50)...)
			var mu sync.Mutex
			failures, done := make(map[string]int), make(map[string]int)
			run := b.startBatches(func(_ context.Context, batch []*rheo.Delivery) error {
				mu.Lock()
				defer mu.Unlock()
				ids := idsOf(batch)
				results := done
				if slices.Contains(ids, "f30") {
					results = failures
				}
				for _, id := range ids {
					results[id]++
				}
				if slices.Contains(ids, "f30") {
					return errHandler
				}
				return nil
			}, nil)
			time.Sleep(time.Hour)
			run.stop()
			b.expectLag(0)
			expectEqual(b.t, string(ordering), b.deadLetters(), []string{"f30: error of the handler"})
			for id, n := range failures {
				if id != "f30" && n != 1 {
					b.t.Errorf("%s: %s has failed %d times", ordering, id, n)
				}
			}
			if len(done) != 99 || len(failures) != 100 || failures["f30"] != 5 {
				b.t.Errorf("%s: %d done, %d have failed, f30 %d times", ordering, len(done), len(failures), failures["f30"])
			}
		})
	}
}
