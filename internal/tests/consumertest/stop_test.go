package consumertest

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
)

// When ctx ends, the consumer gives back at once the events that no handler has begun to work on, without counting an attempt. It
// waits for the handlers that still work, and settles what they return.
func TestStop(t *testing.T) {
	t.Parallel()
	for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingPartition} {
		withConfig(t, 2, rheo.GroupConfig{Ordering: ordering}, func(b *testbed) {
			seen := newCalls()
			work := newBlocked(20 * time.Second)
			run := b.startFast(seen.of(work.handle), &rheo.ConsumerOptions{Concurrency: 2, MaxInFlight: 20})
			b.appendTo(0, numbered("e", 10)...)
			b.appendTo(1, numbered("f", 10)...)
			time.Sleep(900 * time.Millisecond)
			run.cancel()
			synctest.Wait()
			if n := len(b.settlements()); n != 18 || run.inFlight() != 2 {
				b.t.Errorf("%s: %d given back at once, %d in flight", ordering, n, run.inFlight())
			}
			if run.hasEnded() {
				b.t.Errorf("%s: Run has not waited for the handlers", ordering)
			}
			time.Sleep(19 * time.Second)
			if run.hasEnded() || work.ended(b.t, nil) > 0 {
				b.t.Errorf("%s: the contexts of the handlers ended early", ordering)
			}
			time.Sleep(200 * time.Millisecond)
			if !run.hasEnded() || run.wait() != nil {
				b.t.Errorf("%s: Run has not returned nil: %v", ordering, run.err)
			}
			if len(seen.events()) != 2 || b.lag() != 18 {
				b.t.Errorf("%s: handled %v, lag %d", ordering, seen.events(), b.lag())
			}
			for _, d := range b.fetch(20) {
				if d.Attempt != 1 {
					b.t.Errorf("%s: %s is on attempt %d", ordering, d.ID, d.Attempt)
				}
			}
		})
	}
}

// If a fetch returns events after the consumer has stopped, it gives them back, although all handlers are busy.
func TestStopDuringFetch(t *testing.T) {
	t.Parallel()
	withEachStore(t, func(b *testbed) {
		run := b.startFast(newBlocked(20*time.Second).handle, &rheo.ConsumerOptions{Concurrency: 1, MaxInFlight: 10})
		b.append("busy")
		synctest.Wait()
		b.slowFetch(2 * time.Second)
		b.append(numbered("e", 5)...)
		time.Sleep(time.Second)
		run.cancel()
		time.Sleep(1001 * time.Millisecond)
		expectEqual(b.t, "given back", sorted(b.settlements()), []string{"release e1", "release e2", "release e3", "release e4", "release e5"})
		run.stop()
	})
}

// Run returns when everything is settled.
func TestStopWaitsForSettle(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e")
		b.store.Inject(faultstore.Delay(time.Second), faultstore.Settle)
		run := b.start(newBlocked(5*time.Second).handle, nil)
		start := time.Now()
		synctest.Wait()
		run.stop()
		if took := time.Since(start); took != 6*time.Second || b.lag() != 0 || run.inFlight() != 0 {
			b.t.Errorf("Run returned after %v, lag %d, %d in flight", took, b.lag(), run.inFlight())
		}
	})
}

// StopTimeout begins when ctx ends, also if the store hangs. When it is over, the contexts of the handlers end.
func TestStopTimeout(t *testing.T) {
	t.Parallel()
	for _, hangs := range []bool{false, true} {
		withGroup(t, func(b *testbed) {
			b.append("e")
			seen := newCalls()
			work := newBlocked(time.Hour)
			run := b.start(seen.of(work.handle), &rheo.ConsumerOptions{StopTimeout: 3 * time.Second})
			synctest.Wait()
			if hangs {
				b.store.Inject(faultstore.Hold(nil), faultstore.Fetch)
				b.append("f")
				synctest.Wait()
			}
			run.cancel()
			time.Sleep(2900 * time.Millisecond)
			if n := work.ended(b.t, nil); n != 0 {
				b.t.Error("the context of the handler ended early")
			}
			time.Sleep(200 * time.Millisecond)
			if n := work.ended(b.t, rheo.ErrClosed); n != 1 {
				b.t.Error("the context of the handler has not ended")
			}
			run.stop()
			expectEqual(b.t, "settled", b.settlements(), []string{"release e"})
			if took, most := time.Since(seen.start), 3*time.Second; !hangs && took > most+100*time.Millisecond {
				b.t.Errorf("took %v", took)
			}
		})
	}
}

// If the store is unreachable or hangs, Run still returns: 5 seconds after the last handler.
func TestStopWithoutStore(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]faultstore.Fault{
		"unreachable": faultstore.Fail(rheo.ErrUnavailable), "hangs": faultstore.Hold(nil),
	} {
		withGroup(t, func(b *testbed) {
			b.timing.LeaseDuration = 4 * time.Second
			run := b.startFast(newBlocked(3*time.Second).handle, &rheo.ConsumerOptions{Concurrency: 2})
			b.append(numbered("e", 5)...)
			time.Sleep(900 * time.Millisecond)
			b.store.Inject(fault)
			start := time.Now()
			run.stop()
			if took := time.Since(start); took != 7100*time.Millisecond {
				b.t.Errorf("%s: took %v", name, took)
			}
			if n := run.inFlight(); n != 0 {
				b.t.Errorf("%s: %d in flight", name, n)
			}
		})
	}
}

// With the default options, Run returns within the 30 seconds that Kubernetes allows, also if the handlers and the store hang.
func TestStopFitsIntoKubernetes(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]faultstore.Fault{
		"works": nil, "unreachable": faultstore.Fail(rheo.ErrUnavailable), "hangs": faultstore.Hold(nil),
	} {
		withGroup(t, func(b *testbed) {
			run := b.startFast(ignoreContext, &rheo.ConsumerOptions{Concurrency: 2})
			b.append("e1", "e2", "hang1", "hang2", "e3", "e4")
			time.Sleep(time.Second)
			if fault != nil {
				b.store.Inject(fault)
			}
			time.Sleep(time.Minute) // by now a call may take 30 seconds
			start := time.Now()
			run.stop()
			if took := time.Since(start); took > 28*time.Second {
				b.t.Errorf("%s: took %v", name, took)
			}
			if n := run.inFlight(); n != 0 {
				b.t.Errorf("%s: %d in flight", name, n)
			}
			time.Sleep(time.Hour) // the handlers return
		})
	}
}

// When everything is settled, Run does not wait for a renewal that hangs, and does not log it as an outage.
func TestStopCancelsRenewal(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.LeaseDuration = 10 * time.Second
		b.append("e")
		b.store.Inject(faultstore.Hold(nil), faultstore.Renew)
		run := b.start(newBlocked(6*time.Second).handle, nil)
		start := time.Now()
		synctest.Wait()
		run.stop()
		if took := time.Since(start); took != 6*time.Second {
			b.t.Errorf("took %v", took)
		}
		expectEqual(b.t, "warnings", b.logs.at(slog.LevelWarn, "operation"), nil)
	})
}

// If ctx ends while Run waits for the configuration of the group, Run returns at once.
func TestStopBeforeConfig(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]faultstore.Fault{
		"unreachable": faultstore.Fail(rheo.ErrUnavailable), "hangs": faultstore.Hold(nil),
	} {
		withGroup(t, func(b *testbed) {
			b.store.Inject(fault, faultstore.Groups)
			b.append("e")
			run := b.start(newCalls().of(nil), nil)
			time.Sleep(time.Second)
			start := time.Now()
			run.cancel()
			if err := run.wait(); err != nil || time.Since(start) != 0 {
				b.t.Errorf("%s: Run returned %v after %v", name, err, time.Since(start))
			}
			if n := b.store.Count(faultstore.Fetch); n != 0 {
				b.t.Errorf("%s: %d fetches", name, n)
			}
			if warnings := b.logs.at(slog.LevelWarn, "operation"); len(warnings) > 1 || name == "hangs" && len(warnings) > 0 {
				b.t.Errorf("%s: %v", name, warnings)
			}
		})
	}
}

// If ctx has ended before Run, nothing happens.
func TestRunAfterTheEnd(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e")
		ctx, cancel := context.WithCancel(b.t.Context())
		cancel()
		if err := rheo.NewConsumer(b.group, newCalls().of(nil), nil).Run(ctx); err != nil {
			b.t.Error(err)
		}
		if n := b.store.Count(faultstore.Fetch); n != 0 {
			b.t.Errorf("%d fetches", n)
		}
	})
}

// The context of a handler has the values of the context of Run, and does not end with it.
func TestHandlerContext(t *testing.T) {
	t.Parallel()
	type key struct{}
	withGroup(t, func(b *testbed) {
		b.append("e")
		ctx, cancel := context.WithCancel(context.WithValue(b.t.Context(), key{}, "value"))
		var ended func() error
		b.must(rheo.NewConsumer(b.group, func(ctx context.Context, _ *rheo.Delivery) error {
			cancel()
			time.Sleep(time.Second)
			if ctx.Value(key{}) != "value" || ctx.Err() != nil {
				b.t.Errorf("the context of the handler: %v, %v", ctx.Value(key{}), ctx.Err())
			}
			ended = ctx.Err
			return nil
		}, nil).Run(ctx))
		if ended() == nil {
			b.t.Error("the context of the handler has not ended after the handler")
		}
	})
}
