package consumertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rates/ratestate"
	"github.com/rheo-go/rheo/internal/rates/semaphore"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// workFor returns the cause if the context is cancelled first.
func workFor(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return context.Cause(ctx)
}

func callOf(length time.Duration) rheo.Handler {
	return func(ctx context.Context, _ *rheo.Delivery) error { return workFor(ctx, length) }
}

func (b *testbed) countLeasedPlaces() (n int) {
	records := ratestate.Records{Keeper: b.inner, Group: store.LimitGroup{Stream: "stream", Group: "group"}}
	table, err := records.ReadPlaces(b.t.Context())
	b.must(err)
	for _, h := range table.Holders {
		if h.Expires > table.Now {
			n += h.Places
		}
	}
	return n
}

func (b *testbed) startProcesses(n int, handler rheo.Handler, options *rheo.ConsumerOptions) (stop func()) {
	var all process
	for range n {
		all.running = append(all.running, b.startAnother(handler, options))
	}
	return all.stop
}

func (c *calls) expectWorking(b *testbed, when string, want int) {
	b.t.Helper()
	if n := c.workingNow(); n != want {
		b.t.Errorf("%s, %d handlers run, want %d", when, n, want)
	}
}

func TestBacklogUsesMaxConcurrentAcrossNetwork(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, c := range []struct{ limit, processes, handlers int }{{1, 3, 10}, {5, 20, 10}, {5, 5, 1}, {12, 3, 10}} {
		withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: c.limit, Ordering: rheo.OrderingKey}, func(b *testbed) {
			b.store.Inject(faultstore.Delay(20 * time.Millisecond))
			b.appendFor(5*c.limit, numbered("customer", 50)...)
			handled := newCalls()
			defer b.startProcesses(c.processes, handled.of(callOf(usualCall)), &rheo.ConsumerOptions{Concurrency: c.handlers})()
			b.pass(200 * usualCall)
			if n := len(handled.list()); n < 180*c.limit || handled.mostAtOnce() != c.limit {
				t.Errorf("%+v: %d of %d calls, and %d at once", c, n, 200*c.limit, handled.mostAtOnce())
			}
		})
	}
}

// On MongoDB, a fetch from the queues of keys needs a dozen round trips.
func TestBacklogUsesMaxConcurrentDespiteSlowFetches(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, processes := range []int{1, 3} {
		withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: 5, Ordering: rheo.OrderingKey}, func(b *testbed) {
			b.slowFetch(300 * time.Millisecond)
			b.appendFor(6, numbered("customer", 200)...)
			handled := newCalls()
			defer b.startProcesses(processes, handled.of(callOf(100*time.Millisecond)), nil)()
			b.pass(20 * time.Second)
			calls := len(handled.list())
			if calls < 850 {
				t.Errorf("%d processes made %d of 1000 possible calls", processes, calls)
			}
		})
	}
}

// A prefetched batch blocks its partition, so a deep prefetch would leave the other processes without work.
func TestOrderedBatchesLeavePartitionsToOtherProcesses(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	const (
		limit = 4
		call  = 50 * time.Millisecond
		span  = 20 * time.Second // long enough for each process to get a place
	)
	withConfig(t, 2*limit, rheo.GroupConfig{MaxConcurrent: limit, Ordering: rheo.OrderingPartition}, func(b *testbed) {
		b.store.Inject(faultstore.Delay(time.Millisecond))
		b.appendFor(10, numbered("customer", 600)...)
		var calls atomic.Int64
		handler := func(ctx context.Context, _ []*rheo.Delivery) error {
			calls.Add(1)
			return workFor(ctx, call)
		}
		var all process
		defer all.stop()
		options := &rheo.ConsumerOptions{Concurrency: 10, BatchSize: 2}
		for range limit {
			consumer := rheo.NewBatchConsumer(groupOf(b.newClient(nil)), handler, options)
			all.running = append(all.running, b.run(consumer))
		}
		b.pass(span)
		possible := int64(limit * span / call)
		b.t.Logf("%d of %d possible calls", calls.Load(), possible)
		if calls.Load() < possible*9/10 {
			b.t.Error("the backlog uses less than nine tenths of the limit")
		}
	})
}

func TestKeysTakeTurnsUnderMaxConcurrent(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: 2}, func(b *testbed) {
		b.appendFor(8000, "large")
		b.appendFor(1, "small")
		var handled keyCalls
		defer b.startProcesses(3, handled.of(callOf(usualCall)), nil)()
		b.pass(2 * time.Second)
		handled.expect(b, "small", 1, 1)
	})
}

// Places change hands between single events, and must be there for the next one.
func TestSingleEventsBeginSoonUnderMaxConcurrent(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, limit := range []int{1, 5} {
		withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: limit}, func(b *testbed) {
			defer b.startProcesses(20, callOf(usualCall), nil)()
			for i := range 20 {
				b.appendFor(1, "ann")
				b.pass(500 * time.Millisecond)
				b.expectLag(0)
				b.pass(time.Duration(i) * 370 * time.Millisecond)
			}
		})
	}
}

func TestIdleGroupLeasesNoPlaces(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withStore(t, likePostgres, 1, rheo.GroupConfig{MaxConcurrent: 5}, func(b *testbed) {
		b.appendFor(20, "ann")
		defer b.startProcesses(20, finishEvent, nil)()
		b.pass(15 * time.Second)
		before := b.store.Count(faultstore.Limits)
		b.pass(5 * time.Minute)
		if n := b.store.Count(faultstore.Limits) - before; n > 0 || b.countLeasedPlaces() > 0 {
			t.Errorf("%d calls for the records, and %d places", n, b.countLeasedPlaces())
		}
	})
}

func TestProcessThatIsCutOffLosesItsPlaces(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: 2, MaxAttempts: 1}, func(b *testbed) {
		b.appendFor(2, "ann")
		handled := newCalls()
		var cancelled atomic.Int64
		handler := handled.of(func(ctx context.Context, _ *rheo.Delivery) error {
			err := workFor(ctx, 10*time.Minute)
			if errors.Is(err, rheo.ErrStaleLease) {
				cancelled.Add(1)
			}
			return err
		})
		first := b.newProcess(func(p *process) { p.consume("group", handler, nil) })
		defer first.stop()
		b.pass(time.Second)
		defer b.startProcesses(1, handler, &rheo.ConsumerOptions{IgnoreOutages: true})()
		b.pass(time.Minute)
		first.store.Inject(faultstore.Delay(time.Hour), faultstore.Limits)
		b.pass(16 * time.Second)
		handled.expectWorking(b, "after a lease", 2)
		if cancelled.Load() != 2 || handled.mostAtOnce() != 2 {
			t.Errorf("%d handlers were cancelled, and %d ran at once", cancelled.Load(), handled.mostAtOnce())
		}
		expectEqual(t, "dead letters", b.deadLetters(), nil)
	})
}

// silentStore reports no MaxConcurrent with its fetches, like Redis after an earlier release has changed the group.
type silentStore struct{ rheo.Store }

func (s silentStore) Unwrap() rheo.Store { return s.Store }

func (s silentStore) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	deliveries, report, err := s.Store.Fetch(ctx, r)
	report.Limits.MaxConcurrent = 0
	return deliveries, report, err
}

// No handler returns, so no process fetches for its own sake.
func TestNewMaxConcurrentReachesBusyProcesses(t *testing.T) {
	t.Parallel()
	for _, isSilent := range []bool{false, true} {
		withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: 2}, func(b *testbed) {
			b.appendFor(50, "ann")
			s := b.connect(b.store)
			if isSilent {
				s = silentStore{s}
			}
			handled := newCalls()
			for range 2 {
				group := groupOf(inOwnProcess(rheo.New(s, &rheo.Options{Logger: slog.New(b.logs)})))
				handler := handled.of(callOf(time.Hour))
				defer b.run(rheo.NewConsumer(group, handler, &rheo.ConsumerOptions{IgnoreOutages: true})).stop() //nolint:gocritic // all run until the test ends
			}
			for _, step := range []struct{ limit, want int }{{2, 2}, {15, 15}, {-1, 20}} {
				b.change(rheo.GroupConfig{MaxConcurrent: step.limit})
				b.pass(limitDelay)
				handled.expectWorking(b, fmt.Sprint("with the limit ", step.limit), step.want)
			}
		})
	}
}

func TestReceivedEventsCountUntilSettled(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: 3}, func(b *testbed) {
		b.appendFor(10, "ann")
		receiver := rheo.NewReceiver(b.group, nil)
		defer receiver.Close()
		got, err := receiver.Receive(b.t.Context(), 10)
		if err != nil || len(got) != 3 {
			t.Fatalf("received %d events, want 3: %v", len(got), err)
		}
		handled := newCalls()
		defer b.startProcesses(1, handled.of(callOf(time.Hour)), nil)()
		b.pass(time.Minute)
		handled.expectWorking(b, "before a settlement", 0)
		b.must(receiver.Settle(b.t.Context(), nil, got[0]))
		b.pass(time.Second)
		handled.expectWorking(b, "after it", 1)
	})
}

func TestConsumersOfOwnPartitionsSharePlaces(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	withConfig(t, 3, rheo.GroupConfig{MaxConcurrent: 1}, func(b *testbed) {
		handled := []*calls{newCalls(), newCalls(), newCalls()}
		for partition, c := range handled {
			b.appendTo(partition, numbered(fmt.Sprint(partition, "-"), 600)...)
			defer b.startProcesses(1, c.of(callOf(usualCall)), &rheo.ConsumerOptions{Partitions: []int{partition}})() //nolint:gocritic // all run until the test ends
		}
		b.pass(time.Minute)
		for partition, c := range handled {
			if n := len(c.list()); n < 150 {
				t.Errorf("partition %d has had %d of 600 calls", partition, n)
			}
		}
	})
}

func TestHandlerThatNeverReturnsLosesItsPlace(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: 1}, func(b *testbed) {
		b.append("hangs", "works")
		defer b.startProcesses(1, func(_ context.Context, d *rheo.Delivery) error {
			if d.ID == "hangs" && d.Attempt == 1 {
				<-b.t.Context().Done()
			}
			return nil
		}, &rheo.ConsumerOptions{HandlerTimeout: time.Second})()
		b.pass(10 * time.Second)
		b.expectLag(2)
		b.pass(10 * time.Second)
		b.expectLag(0)
	})
}

func TestHangingKeyLeavesOnePlace(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	for _, c := range []struct{ limit, processes int }{{2, 1}, {2, 3}, {5, 8}} {
		withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: c.limit}, func(b *testbed) {
			var handled keyCalls
			defer b.startProcesses(c.processes, handled.of(func(ctx context.Context, d *rheo.Delivery) error {
				if d.Key == "hangs" {
					return errors.Join(workFor(ctx, 10*time.Second), context.DeadlineExceeded)
				}
				return nil
			}), nil)()
			b.appendFor(100, "hangs")
			for range 90 { // each process may have to learn of the key
				b.appendFor(1, "early")
				b.pass(time.Second)
			}
			for n := 1; n <= 20; n++ {
				b.appendFor(1, "works")
				b.pass(3 * time.Second)
				handled.expect(b, "works", n, n)
			}
		})
	}
}

// A call that has only turned out to hang counts, too.
func TestProbeLeavesLastPlace(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: 2, MinRetryDelay: time.Hour}, func(b *testbed) {
		var handled keyCalls
		lengths := map[string]time.Duration{"fails": 10 * time.Second, "hangs": time.Hour}
		defer b.startProcesses(1, handled.of(func(ctx context.Context, d *rheo.Delivery) error {
			if err := workFor(ctx, lengths[d.Key]); err != nil || d.Key != "fails" {
				return err
			}
			return errHandler
		}), nil)()
		for _, key := range []string{"works", "fails", "hangs", "fails"} {
			b.appendFor(1, key)
			b.pass(20 * time.Second)
		}
		handled.expect(b, "fails", 1, 1)
	})
}

func TestShortDrainWaitStillGetsFreePlaces(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: 2}, func(b *testbed) {
		b.store.Inject(faultstore.Delay(50 * time.Millisecond))
		b.appendFor(10, "ann")
		options := &rheo.ConsumerOptions{DrainWait: 10 * time.Millisecond}
		_, err := rheo.NewConsumer(b.group, callOf(usualCall), options).Drain(b.t.Context())
		b.must(err)
		b.expectLag(0)
	})
}

// An event that crashes its process is handled alone, and needs a place for that.
func TestPoisonMessageUnderMaxConcurrent(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: 2}, func(b *testbed) {
		b.append(numbered("e", 20)...)
		var supervisors sync.WaitGroup
		for range 3 {
			supervisors.Go(func() { b.supervise(func(p *process) { p.consume("group", p.crashOn(usualCall, "e7"), nil) }) })
		}
		b.pass(5 * time.Minute)
		b.expectLag(0)
		supervisors.Wait()
		if dead := b.deadLetters(); len(dead) != 1 || !strings.HasPrefix(dead[0], "e7:") {
			t.Errorf("dead letters %q, want e7", dead)
		}
	})
}

func TestLimitsListKeysBesidePlaces(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: 1}, func(b *testbed) {
		defer b.startProcesses(1, finishEvent, nil)()
		b.pass(time.Second)
		b.must(b.direct.PauseKey(b.t.Context(), "ann", "test", time.Now().Add(time.Second)))
		limits, err := b.direct.Limits(b.t.Context(), 1)
		if err != nil || len(limits) != 1 || limits[0].Key != "ann" {
			t.Errorf("limits %v, want the pause of ann: %v", limits, err)
		}
	})
}

// A drain or a stopping process can withdraw its request just when the place has become free.
func TestPlaceReturnsWhenRequestIsWithdrawn(t *testing.T) {
	t.Parallel()
	withStore(t, likePostgres, 1, rheo.GroupConfig{MaxConcurrent: 1}, func(b *testbed) {
		records := ratestate.Records{Keeper: b.inner, Group: store.LimitGroup{Stream: "stream", Group: "group"}}
		requestFor := func(lease time.Duration) {
			for isStored := false; !isStored; {
				table, err := records.ReadPlaces(t.Context())
				b.must(err)
				table.Request = semaphore.Request{ID: "peer", Expires: table.Now.Add(lease)}
				isStored, err = records.SwapPlaces(t.Context(), table)
				b.must(err)
			}
		}
		b.appendEach("e", 200, withKeys("k", 200))
		stop := b.startProcesses(1, callOf(usualCall), nil)
		defer stop()
		for range 5 {
			b.pass(time.Second)
			requestFor(time.Minute)
			b.pass(1500 * time.Millisecond)
			during := b.countLeasedPlaces()
			requestFor(time.Millisecond)
			b.pass(150 * time.Millisecond)
			after := b.countLeasedPlaces()
			if during != 0 || after != 1 {
				t.Errorf("the process has %d places during the request and %d after it, want 0 and 1", during, after)
			}
		}
	})
}

// A slot is unused while it changes hands, so processes must take turns less often if that takes long.
func TestTurnsAreLongerOnSlowStore(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{MaxConcurrent: 1}, func(b *testbed) {
		b.append(numbered("e", 600)...)
		b.store.Inject(faultstore.Delay(200 * time.Millisecond))
		seen := newCalls()
		var runs []*running
		for range 3 {
			runs = append(runs, b.startAnother(seen.of(takeTime(200*time.Millisecond)), nil))
		}
		b.pass(2 * time.Minute)
		stopAll(runs)
		const possible = 600
		handled := len(seen.list())
		if handled < possible*8/10 {
			t.Errorf("%d events were handled, and one process could handle %d", handled, possible)
		}
	})
}
