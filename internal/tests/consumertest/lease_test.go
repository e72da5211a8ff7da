package consumertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/store"
)

// blocked is a handler that works until its context ends, or for the time most.
type blocked struct {
	causes chan error // why the contexts ended
	most   time.Duration
}

func newBlocked(most time.Duration) *blocked {
	return &blocked{causes: make(chan error, 1000), most: most}
}

func (b *blocked) handle(ctx context.Context, _ *rheo.Delivery) error {
	select {
	case <-time.After(b.most):
		return nil
	case <-ctx.Done():
		b.causes <- context.Cause(ctx)
		return ctx.Err()
	}
}

// ended returns how many contexts have ended. The test fails if one has another cause.
func (b *blocked) ended(t *testing.T, cause error) int {
	t.Helper()
	synctest.Wait()
	n := len(b.causes)
	for range n {
		if err := <-b.causes; !errors.Is(err, cause) {
			t.Errorf("the context of a handler ended with %v, want %v", err, cause)
		}
	}
	return n
}

// While a handler works, no other consumer gets its event. The lease of a slow handler is renewed every 4s.
func TestRenewal(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append(numbered("e", 5)...)
		seen := newCalls()
		run := b.start(seen.of(newBlocked(100*time.Second).handle), &rheo.ConsumerOptions{Concurrency: 5})
		synctest.Wait()
		rival := b.startAnother(func(_ context.Context, d *rheo.Delivery) error {
			b.t.Errorf("another consumer got %s", d.ID)
			return nil
		}, nil)
		time.Sleep(99 * time.Second)
		for i, c := range b.store.Calls(faultstore.Renew) {
			if due := time.Duration(i+1) * 4 * time.Second; c.At.Sub(seen.start) != due || len(c.Leases) != 5 {
				b.t.Errorf("renewal %d after %v of %d leases, want after %v of all 5", i+1, c.At.Sub(seen.start), len(c.Leases), due)
			}
		}
		if n := b.store.Count(faultstore.Renew); n != 24 {
			b.t.Errorf("%d renewals in 99 s", n)
		}
		rival.stop()
		run.stop()
		expectEqual(b.t, "handled", sorted(seen.events()), []string{"e1/1", "e2/1", "e3/1", "e4/1", "e5/1"})
	})
}

// A consumer that stops renews the leases of the handlers that still work.
func TestRenewalWhileStopping(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.LeaseDuration = 3 * time.Second
		b.append(numbered("e", 3)...)
		seen := newCalls()
		run := b.start(seen.of(newBlocked(19500*time.Millisecond).handle), &rheo.ConsumerOptions{Concurrency: 2})
		synctest.Wait()
		run.stop() // takes less than StopTimeout
		if n := len(b.store.Calls(faultstore.Renew)); n != 19 {
			b.t.Errorf("%d renewals in 19.5 s, want one a second", n)
		}
		if info := b.info(); info.Lag != 1 || info.Unfinished != 1 || info.InFlight != 0 {
			b.t.Errorf("%+v", info)
		}
		expectEqual(b.t, "handled", sorted(seen.events()), []string{"e1/1", "e2/1"})
	})
}

// A slow renewal does not delay the next one.
func TestSlowRenewal(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e")
		b.store.Inject(faultstore.DelayReply(2*time.Second), faultstore.Renew)
		seen := newCalls()
		run := b.start(seen.of(newBlocked(60*time.Second).handle), nil)
		time.Sleep(61 * time.Second)
		run.stop()
		for i, c := range b.store.Calls(faultstore.Renew) {
			if due := time.Duration(i+1) * 4 * time.Second; c.At.Sub(seen.start) != due {
				b.t.Errorf("renewal %d after %v, want %v", i+1, c.At.Sub(seen.start), due)
			}
		}
		expectEqual(b.t, "handled", seen.events(), []string{"e/1"})
	})
}

// A renewal that hangs is given up early enough for another.
func TestHangingRenewal(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.LeaseDuration, b.timing.PollInterval = 4*time.Second, time.Hour // so nobody fetches the event when its lease has expired
		b.append("e")
		b.store.Inject(faultstore.Times(1, faultstore.Hold(nil)), faultstore.Renew)
		seen := newCalls()
		run := b.start(seen.of(newBlocked(60*time.Second).handle), nil)
		time.Sleep(61 * time.Second)
		run.stop()
		renewals := b.store.Calls(faultstore.Renew)
		if again := renewals[1].At.Sub(seen.start); again > 4*time.Second+100*time.Millisecond {
			b.t.Errorf("the second renewal came after %v", again)
		}
		expectEqual(b.t, "handled", seen.events(), []string{"e/1"})
		expectEqual(b.t, "settled", b.settlements(), []string{"acknowledge e"})
	})
}

// If the store was unreachable for longer than the leases last, handlers go on, and their leases are renewed afterwards.
func TestOutageKeepsLeases(t *testing.T) {
	t.Parallel()
	withEachStore(t, func(b *testbed) {
		b.timing.LeaseDuration = 10 * time.Second
		b.append(numbered("e", 3)...)
		seen := newCalls()
		work := newBlocked(60 * time.Second)
		run := b.start(seen.of(work.handle), nil)
		synctest.Wait()
		endOutage := b.store.Inject(faultstore.Fail(rheo.ErrUnavailable))
		time.Sleep(25 * time.Second)
		endOutage()
		time.Sleep(60 * time.Second)
		run.stop()
		expectEqual(b.t, "handled", sorted(seen.events()), []string{"e1/1", "e2/1", "e3/1"})
		if n := work.ended(b.t, nil); n != 0 || b.lag() != 0 {
			b.t.Errorf("%d contexts of handlers ended, lag %d", n, b.lag())
		}
		expectEqual(b.t, "logged", b.outages(), []string{outageBegan + string(b.pollOperation()), outageEnded})
	})
}

// A suspended process can't renew its leases. When it continues, its fetch must not overtake its renewal.
func TestNoFetchWhileRenewalIsOverdue(t *testing.T) {
	t.Parallel()
	withEachStore(t, func(b *testbed) {
		b.timing.LeaseDuration = 15 * time.Second
		b.append("debugged")
		suspend := func(ctx context.Context, c *faultstore.Call, next faultstore.Next) error {
			time.Sleep(20 * time.Second)
			return next(context.WithoutCancel(ctx), c)
		}
		b.store.Inject(faultstore.Times(1, suspend), faultstore.Renew)
		seen := newCalls()
		run := b.start(seen.of(newBlocked(30*time.Second).handle), nil)
		b.pass(20 * time.Second)
		b.append("next")
		b.pass(5 * time.Second)
		expectEqual(b.t, "handled", seen.events(), []string{"debugged/1", "next/1"})
		b.pass(time.Minute)
		run.stop()
		expectEqual(b.t, "settled", b.settlements(), []string{"acknowledge debugged", "acknowledge next"})
	})
}

// While renewals fail, the consumer does not fetch. It would get the events of its own handlers when their leases expire.
func TestNoFetchWhileRenewalsFail(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.LeaseDuration = 2 * time.Second
		b.append("long")
		endOutage := b.store.Inject(faultstore.Fail(rheo.ErrUnavailable), faultstore.Renew)
		seen := newCalls()
		run := b.start(seen.of(func(ctx context.Context, d *rheo.Delivery) error {
			if d.ID == "long" {
				return newBlocked(time.Minute).handle(ctx, d)
			}
			return nil
		}), nil)
		time.Sleep(10 * time.Second)
		b.append("short")
		time.Sleep(10 * time.Second)
		expectEqual(b.t, "handled", seen.events(), []string{"long/1"})
		endOutage()
		time.Sleep(2 * time.Second)
		expectEqual(b.t, "handled", seen.events(), []string{"long/1", "short/1"})
		time.Sleep(time.Minute)
		run.stop()
		expectEqual(b.t, "handled", seen.events(), []string{"long/1", "short/1"})
		b.expectLag(0)
	})
}

// If a lease has expired and no other consumer has the event, it can still be settled.
func TestSettleAfterExpiry(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.LeaseDuration, b.timing.PollInterval = time.Second, time.Hour
		b.append("e")
		b.store.Inject(faultstore.Fail(rheo.ErrUnavailable), faultstore.Renew)
		seen := newCalls()
		run := b.start(seen.of(newBlocked(time.Minute).handle), nil)
		time.Sleep(time.Hour - time.Second)
		run.stop()
		expectEqual(b.t, "settled", b.settlements(), []string{"acknowledge e"})
		if lag := b.lag(); lag != 0 || len(slices.Compact(seen.events())) != 1 {
			b.t.Errorf("lag %d, handled %v", lag, seen.events())
		}
	})
}

func TestFailingRenewalsStopOnlyTheirPartition(t *testing.T) {
	t.Parallel()
	withConfig(t, 2, rheo.GroupConfig{}, func(b *testbed) {
		reconnect := b.store.Inject(faultstore.FailLeases(func(l store.Lease) error {
			if l.Partition == 0 {
				return rheo.ErrUnavailable
			}
			return nil
		}), faultstore.Renew, faultstore.Settle)
		seen := newCalls()
		run := b.start(seen.of(nil), nil)
		b.appendTo(0, "unreachable")
		b.pass(time.Minute)
		b.appendTo(1, "reachable")
		b.pass(time.Minute)
		got := fmt.Sprint(seen.events())
		if got != "[unreachable/1 reachable/1]" {
			t.Errorf("calls %s, want each event once", got)
		}
		reconnect()
		b.pass(time.Minute)
		b.expectLag(0)
		run.stop()
	})
}
