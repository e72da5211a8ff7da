package consumertest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

func (r *running) expectHealth(want error) {
	r.t.Helper()
	if err := r.Health().Err; !errors.Is(err, want) {
		r.t.Errorf("health: %v, want %v", err, want)
	}
}

// A refusal ends a consumer that has not fetched yet. One that has worked waits until the refusal is over.
func TestRefusalPasses(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		refused := fmt.Errorf("%w: wrong password", rheo.ErrRefused)
		seen := newCalls()
		end := b.store.Inject(faultstore.Fail(refused), faultstore.Fetch)
		if err := b.start(seen.of(nil), nil).wait(); !errors.Is(err, refused) {
			b.t.Errorf("at the start: %v", err)
		}
		end()
		run := b.start(seen.of(nil), nil)
		b.pass(time.Second)
		end = b.store.Inject(faultstore.Fail(refused), faultstore.Fetch)
		b.append("e")
		b.pass(10 * time.Minute)
		run.expectHealth(refused)
		end()
		b.pass(2 * time.Second)
		expectEqual(b.t, "handled", seen.events(), []string{"e/1"})
		run.expectHealth(nil)
		b.pass(10 * time.Second)
		run.stop()
		expectEqual(b.t, "logged", b.outages(), []string{outageBegan + "store.fetch", outageEnded})
	})
}

// Fetches that find nothing do not hide that the store cannot write.
func TestHealthWhileWritesFail(t *testing.T) {
	t.Parallel()
	for _, op := range []faultstore.Op{faultstore.Settle, faultstore.Renew} {
		withGroup(t, func(b *testbed) {
			b.append("e")
			end := b.store.Inject(faultstore.Fail(rheo.ErrUnavailable), op)
			run := b.start(newBlocked(map[faultstore.Op]time.Duration{faultstore.Renew: 13 * time.Second}[op]).handle, nil)
			b.pass(5 * time.Second)
			for range 70 {
				b.pass(100 * time.Millisecond)
				run.expectHealth(rheo.ErrUnavailable)
			}
			end()
			b.pass(3 * time.Second)
			run.expectHealth(nil)
			run.stop()
		})
	}
}

// formerPrimary answers fetches, but says that it is read-only when it is asked for what is due.
type formerPrimary struct {
	rheo.Store
	isReadOnly atomic.Bool
}

func (s *formerPrimary) FindDue(context.Context, []store.GroupName) ([]store.GroupName, error) {
	if s.isReadOnly.Load() {
		return nil, rheo.ErrUnavailable
	}
	return nil, nil
}

func TestHealthOfIdleConsumer(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		s := &formerPrimary{Store: b.store}
		run := b.run(rheo.NewConsumer(groupOf(inOwnProcess(rheo.New(s, &rheo.Options{Logger: slog.New(b.logs)}))), finishEvent, nil))
		s.isReadOnly.Store(true)
		b.pass(30500 * time.Millisecond)
		run.expectHealth(rheo.ErrUnavailable)
		s.isReadOnly.Store(false)
		b.pass(time.Second)
		run.expectHealth(nil)
		b.pass(10 * time.Second)
		run.stop()
		expectEqual(b.t, "logged", b.outages(), []string{outageBegan + "store.find_due", outageEnded})
	})
}

// slowCommits needs 5 seconds to confirm a fetch that leases events. Like a server, it gives up just before the deadline.
type slowCommits struct{ rheo.Store }

func (s slowCommits) Fetch(ctx context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	const commit = 5 * time.Second
	deliveries, report, err := s.Store.Fetch(ctx, r)
	deadline, _ := ctx.Deadline()
	switch left := time.Until(deadline) - 10*time.Millisecond; {
	case len(deliveries) == 0:
	case left < commit:
		passTime(left)
		return nil, store.FetchReport{}, rheo.ErrAmbiguous
	default:
		passTime(commit)
	}
	return deliveries, report, err
}

func TestSlowCommits(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e")
		seen := newCalls()
		run := b.run(rheo.NewConsumer(groupOf(inOwnProcess(rheo.New(slowCommits{b.store}, &rheo.Options{Logger: slog.New(b.logs)}))), seen.of(nil), nil))
		b.pass(22 * time.Second)
		run.stop()
		expectEqual(b.t, "handled", seen.events(), []string{"e/1"})
	})
}

// A handler that ends its goroutine costs an attempt, and no worker. The events behind it keep their order.
func TestGoexit(t *testing.T) {
	t.Parallel()
	for _, batches := range []bool{false, true} {
		withConfig(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingPartition}, func(b *testbed) {
			o := b.observe()
			b.append("e1", "e2", "e3")
			var finished []string
			handler := func(_ context.Context, d *rheo.Delivery) error {
				if d.ID == "e1" && d.Attempt < 3 {
					runtime.Goexit()
				}
				finished = append(finished, d.ID+strings.SplitN(d.LastError, " was called", 2)[0])
				return nil
			}
			consumer := rheo.NewConsumer(b.group, handler, &rheo.ConsumerOptions{Concurrency: 1})
			if batches {
				consumer = rheo.NewBatchConsumer(b.group, func(ctx context.Context, batch []*rheo.Delivery) error {
					return handler(ctx, batch[0])
				}, &rheo.ConsumerOptions{Concurrency: 1, BatchSize: 1})
			}
			run := b.run(consumer)
			b.pass(10 * time.Second)
			run.stop()
			expectEqual(b.t, "finished", finished, []string{"e1handler panicked: runtime.Goexit", "e2", "e3"})
			if calls := o.list(observe.OperationHandle); len(calls) != 5 || calls[0].Result.Reason != "panic" {
				b.t.Errorf("observed %+v", calls)
			}
		})
	}
}

func repeatBadly() string { return strings.Repeat("x", -len(errHandler.Error())) }

func TestReasonOfPanic(t *testing.T) {
	t.Parallel()
	for want, handle := range map[string]func(){
		`strings: negative Repeat count\nconsumertest.repeatBadly trouble_test.go:\d+\nconsumertest.TestReasonOfPanic`: func() { repeatBadly() },
		`(ä)+\nconsumertest.TestReasonOfPanic\S+ trouble_test.go:\d+\n`:                                                func() { panic(strings.Repeat("ä", 5000)) },
	} {
		withConfig(t, 1, rheo.GroupConfig{MaxAttempts: 1}, func(b *testbed) {
			b.append("e")
			run := b.start(func(context.Context, *rheo.Delivery) error {
				handle()
				return nil
			}, nil)
			b.pass(time.Second)
			run.stop()
			if dead := b.deadLetters(); len(dead) != 1 || !regexp.MustCompile("^e: handler panicked: "+want).MatchString(dead[0]) {
				b.t.Errorf("dead letters %q", dead)
			}
		})
	}
}

// Quick handlers would begin hundreds of events within 100 ms. But the consumer holds no more than 16 MiB and one fetch.
func TestLargeEventsStayInTheStore(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, batches := range []bool{false, true} {
		withPlainStore(t, func(b *testbed) { // for PostgreSQL, so few events are no backlog, and it prefetches none
			const size = 1 << 19
			_, err := b.direct.Stream().Append(b.t.Context(), slices.Repeat([]rheo.Event{{Payload: rheo.JSON(strings.Repeat("x", size))}}, 120)...)
			b.must(err)
			var most int64
			work := func() error {
				b.pass(time.Millisecond)
				most = max(most, b.info().InFlight)
				return nil
			}
			options := &rheo.ConsumerOptions{Concurrency: 1}
			consumer := rheo.NewConsumer(b.group, func(context.Context, *rheo.Delivery) error { return work() }, options)
			if batches {
				consumer = rheo.NewBatchConsumer(b.group, func(context.Context, []*rheo.Delivery) error { return work() }, options)
			}
			run := b.run(consumer)
			b.pass(1500 * time.Millisecond) // only the last batch waits to fill up
			run.stop()
			b.expectLag(0)
			if held := most * size >> 20; held < 8 || held > 25 {
				b.t.Errorf("batches %v: the consumer has held up to %d MiB", batches, held)
			}
		})
	}
}

func TestLeaseDuration(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e1", "e2")
		r := b.receiver(&rheo.ReceiverOptions{LeaseDuration: time.Minute})
		defer r.close()
		left := []time.Duration{time.Until(r.receive(1)[0].Lease.ExpiresAt)}
		run := b.start(func(_ context.Context, d *rheo.Delivery) error {
			left = append(left, time.Until(d.Lease.ExpiresAt))
			b.pass(10 * time.Second)
			return nil
		}, &rheo.ConsumerOptions{LeaseDuration: 3 * time.Second})
		b.pass(9 * time.Second)
		if taken := b.fetch(1); len(taken) > 0 {
			b.t.Errorf("the lease of %s was not renewed", taken[0].ID)
		}
		run.stop()
		expectEqual(b.t, "durations", left, []time.Duration{time.Minute, 3 * time.Second})
	})
}
