package consumertest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/store"
)

var inOrder = rheo.GroupConfig{Ordering: rheo.OrderingPartition, MaxAttempts: 1000}

// If an event fails, the later events of its partition wait for it, and the other partitions go on.
func TestFailureBlocksItsPartition(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		first error // what the handler returns for the first attempt at e2
		want  []string
	}{
		"retry":   {rheo.RetryAfter(10*time.Second, errHandler), []string{"e1/1", "e2/1", "e2/2", "e3/1", "e4/1"}},
		"release": {rheo.Release(0), []string{"e1/1", "e2/1", "e2/1", "e3/1", "e4/1"}},
		"reject":  {rheo.Reject(errHandler), []string{"e1/1", "e2/1", "e3/1", "e4/1"}},
	} {
		withConfig(t, 2, inOrder, func(b *testbed) {
			b.timing.PollInterval = time.Hour
			b.appendTo(0, numbered("e", 4)...)
			b.appendTo(1, numbered("f", 4)...)
			seen := newCalls()
			var failed atomic.Bool
			run := b.start(seen.of(func(_ context.Context, d *rheo.Delivery) error {
				time.Sleep(time.Second)
				if d.ID == "e2" && !failed.Swap(true) {
					return test.first
				}
				return nil
			}), nil)
			time.Sleep(time.Minute)
			run.stop()
			withPrefix := func(prefix string) (ids []string) {
				for _, id := range seen.events() {
					if strings.HasPrefix(id, prefix) {
						ids = append(ids, id)
					}
				}
				return ids
			}
			expectEqual(b.t, name, withPrefix("e"), test.want)
			expectEqual(b.t, name, withPrefix("f"), []string{"f1/1", "f2/1", "f3/1", "f4/1"})
			for _, c := range seen.list() {
				if c.id == "f4" && c.at != 3*time.Second {
					b.t.Errorf("%s: the other partition was at f4 after %v", name, c.at)
				}
				if wait := c.at - time.Second; c.id == "e3" && name == "retry" && !isWithin(wait, 12*time.Second, 12*time.Second+2*time.Millisecond) {
					b.t.Errorf("e3 was handled after %v", c.at)
				}
			}
			b.expectLag(0)
		})
	}
}

// Events that were appended while the consumer worked on their partition follow at once, without a hint or a poll.
func TestNextBatchFollowsAtOnce(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, inOrder, func(b *testbed) {
		b.timing.PollInterval = time.Hour
		b.append("e1", "e2")
		seen := newCalls()
		run := b.start(seen.of(newBlocked(time.Second).handle), nil)
		time.Sleep(500 * time.Millisecond)
		b.append("e3")
		time.Sleep(time.Minute)
		run.stop()
		if all := seen.list(); len(all) != 3 || all[2].at != 2*time.Second {
			b.t.Errorf("handled %v", all)
		}
	})
}

// If an event fails, the events before it stay finished, also if they were not settled yet.
func TestEventsBeforeFailureStayFinished(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, inOrder, func(b *testbed) {
		b.store.Inject(faultstore.DelayReply(5*time.Second), faultstore.Settle)
		b.append(numbered("e", 6)...)
		seen := newCalls()
		run := b.start(seen.of(func(_ context.Context, d *rheo.Delivery) error {
			time.Sleep(time.Second)
			if d.ID == "e4" && d.Attempt == 1 {
				return rheo.RetryAfter(0, errHandler)
			}
			return nil
		}), nil)
		time.Sleep(time.Minute)
		run.stop()
		expectEqual(b.t, "handled", seen.events(), []string{"e1/1", "e2/1", "e3/1", "e4/1", "e4/2", "e5/1", "e6/1"})
	})
}

// If the settle of an event fails, no event after it is finished before it.
func TestFailedSettleKeepsOrder(t *testing.T) {
	t.Parallel()
	for _, fault := range storeFaults() {
		withConfig(t, 1, inOrder, func(b *testbed) {
			b.timing.LeaseDuration = 20 * time.Second
			seen := newCalls()
			run := b.startFast(seen.of(func(_ context.Context, d *rheo.Delivery) error {
				time.Sleep(500 * time.Millisecond)
				if d.ID == "e4" {
					return rheo.Reject(errHandler)
				}
				return nil
			}), nil)
			// The first settle has only e1. It takes so long that the second has all others.
			b.store.Inject(faultstore.Times(1, faultstore.Delay(2500*time.Millisecond)), faultstore.Settle)
			b.store.Inject(fault.once(), faultstore.Settle)
			b.append(numbered("e", 4)...)
			time.Sleep(5 * time.Minute)
			run.stop()
			b.expectFinishedInOrder(fault.name)
			if b.lag() != 0 || len(b.deadLetters()) != 1 {
				b.t.Errorf("%s: lag %d, dead letters %v", fault.name, b.lag(), b.deadLetters())
			}
			want := []string{"e1/1", "e2/1", "e3/1", "e4/1"}
			if !fault.isTemporary() { // the event whose settle failed is handled again, and so are all after it
				want = append(want, want...)
			}
			expectEqual(b.t, fault.name, seen.events(), want)
		})
	}
}

// expectFinishedInOrder fails the test if the store has finished an event before one that precedes it in its partition.
func (b *testbed) expectFinishedInOrder(name string) {
	b.t.Helper()
	finished := make(map[int]int64)
	for _, c := range b.inner.Calls(faultstore.Settle) {
		for i, s := range c.Settlements {
			finishes := s.Outcome == store.Acknowledge || s.Outcome == store.Reject
			if !finishes || c.Err != nil || c.Results[i] != nil {
				continue
			}
			if p := s.Lease.Partition; s.Lease.Sequence > finished[p]+1 {
				b.t.Errorf("%s: partition %d: sequence %d was finished after %d", name, p, s.Lease.Sequence, finished[p])
			} else {
				finished[p] = max(finished[p], s.Lease.Sequence)
			}
		}
	}
}

// TestOrderUnderFailures lets handlers and the store fail at random. An event must be handled only when all before it in its
// partition were handled successfully, and no two events of a partition at the same time.
func TestOrderUnderFailures(t *testing.T) {
	t.Parallel()
	config := inOrder
	config.MinRetryDelay, config.MaxRetryDelay = 10*time.Millisecond, time.Second
	for range 10 {
		withConfig(t, 3, config, func(b *testbed) {
			const events = 25
			for p := range 3 {
				b.appendTo(p, numbered(fmt.Sprint("p", p, "-"), events)...)
			}
			b.store.Inject(failAtRandom(rheo.ErrUnavailable, rheo.ErrAmbiguous, rheo.ErrRefused, rheo.ErrInvalid), faultstore.Settle)
			b.timing = store.Timing{LeaseDuration: 2 * time.Second, PollInterval: 100 * time.Millisecond}
			checker := orderChecker{t: b.t, done: make(map[int]int64), working: make(map[int]bool)}
			options := &rheo.ConsumerOptions{Concurrency: 3, MaxInFlight: 30}
			run, another := b.start(checker.handle, options), b.startAnother(checker.handle, options)
			b.waitForLag(0)
			run.stop()
			another.stop()
			b.expectFinishedInOrder("in the store")
		})
	}
}

func (b *testbed) waitForLag(want int64) {
	b.t.Helper()
	for range 1000 {
		if b.lag() == want {
			return
		}
		time.Sleep(time.Second)
	}
	b.t.Fatalf("lag %d", b.lag())
}

// orderChecker has a handler that fails the test if events of a partition come in the wrong order or at the same time.
type orderChecker struct {
	t       *testing.T
	mu      sync.Mutex
	done    map[int]int64 // the highest sequence that was handled successfully, by partition
	working map[int]bool
}

func (o *orderChecker) handle(ctx context.Context, d *rheo.Delivery) error {
	o.mu.Lock()
	if d.Sequence > o.done[d.Partition]+1 || o.working[d.Partition] {
		o.t.Errorf("partition %d: sequence %d after %d, while another handler works: %v",
			d.Partition, d.Sequence, o.done[d.Partition], o.working[d.Partition])
	}
	o.working[d.Partition] = true
	o.mu.Unlock()
	reject := rand.IntN(10) == 0
	finished := false
	defer func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.working[d.Partition] = false
		if finished {
			o.done[d.Partition] = max(o.done[d.Partition], d.Sequence)
		}
	}()
	if err := moody(ctx, d); err != nil {
		return err
	}
	finished = true
	if reject {
		return rheo.Reject(errHandler)
	}
	return nil
}

// TestBatchOrderUnderFailures is like TestOrderUnderFailures, with batches.
func TestBatchOrderUnderFailures(t *testing.T) {
	t.Parallel()
	config := inOrder
	config.MinRetryDelay, config.MaxRetryDelay = 10*time.Millisecond, time.Second
	for range 10 {
		withConfig(t, 3, config, func(b *testbed) {
			for p := range 3 {
				b.appendTo(p, numbered(fmt.Sprint("p", p, "-"), 25)...)
			}
			kinds := []error{rheo.ErrUnavailable, rheo.ErrAmbiguous, rheo.ErrRefused, rheo.ErrInvalid}
			b.store.Inject(spareSuspects(func(ctx context.Context, c *faultstore.Call, next faultstore.Next) error {
				if n := rand.IntN(10); n < len(kinds) {
					return faultstore.Fail(kinds[n])(ctx, c, next)
				}
				return faultstore.Delay(time.Duration(rand.IntN(200))*time.Millisecond)(ctx, c, next)
			}), faultstore.Settle)
			b.timing = store.Timing{LeaseDuration: 2 * time.Second, PollInterval: 100 * time.Millisecond}
			checker := orderChecker{t: b.t, done: make(map[int]int64), working: make(map[int]bool)}
			run := b.startBatches(checker.handleBatch, &rheo.ConsumerOptions{
				Concurrency: 3, BatchSize: 1 + rand.IntN(10), BatchWait: 50 * time.Millisecond,
			})
			b.waitForLag(0)
			run.stop()
			b.expectFinishedInOrder("in the store")
		})
	}
}

// handleBatch handles the events of each partition until one fails, and releases the others.
func (o *orderChecker) handleBatch(ctx context.Context, batch []*rheo.Delivery) error {
	results := make(rheo.BatchErrors, len(batch))
	failed := make(map[int]bool)
	for i, d := range batch {
		results[i] = rheo.Release(0)
		if !failed[d.Partition] {
			results[i] = o.handleAndRecover(ctx, d)
			failed[d.Partition] = results[i] != nil
		}
	}
	return results
}

func (o *orderChecker) handleAndRecover(ctx context.Context, d *rheo.Delivery) (err error) {
	defer func() {
		if recover() != nil {
			err = errHandler
		}
	}()
	return o.handle(ctx, d)
}

// A replay of an ordered group ends all leases of the partition, also of events that do not come again at once.
func TestReplayOfOrderedGroup(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, inOrder, func(b *testbed) {
		b.timing.PollInterval = time.Hour
		b.append(numbered("e", 9)...)
		work := newBlocked(time.Hour)
		seen := newCalls()
		run := b.start(seen.of(func(ctx context.Context, d *rheo.Delivery) error {
			switch before := len(seen.list()) <= 7; {
			case before && d.ID == "e7":
				return work.handle(ctx, d)
			case !before && d.ID == "e1":
				time.Sleep(time.Second)
			}
			return nil
		}), &rheo.ConsumerOptions{Concurrency: 9, MaxInFlight: 9}) // while e7 to e9 are in flight, there is room for e1 to e6
		synctest.Wait()
		b.replayAll()
		if n := work.ended(b.t, rheo.ErrStaleLease); n != 1 {
			b.t.Error("the context of the handler of e7 has not ended")
		}
		time.Sleep(2 * time.Second)
		run.stop()
		expectEqual(b.t, "handled", seen.events(),
			strings.Fields("e1/1 e2/1 e3/1 e4/1 e5/1 e6/1 e7/1 e1/1 e2/1 e3/1 e4/1 e5/1 e6/1 e7/1 e8/1 e9/1"))
		b.expectLag(0)
	})
}
