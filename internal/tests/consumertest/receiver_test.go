package consumertest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

func TestReceiverOptions(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		for want, r := range map[string]*rheo.Receiver{
			"ReceiverOptions.MaxInFlight is -1, must be 1 to 20000":    rheo.NewReceiver(b.group, &rheo.ReceiverOptions{MaxInFlight: -1}),
			"ReceiverOptions.MaxInFlight is 20001, must be 1 to 20000": rheo.NewReceiver(b.group, &rheo.ReceiverOptions{MaxInFlight: 20_001}),
			"group must not be nil":                                    rheo.NewReceiver(nil, nil),
			"store must not be nil":                                    rheo.NewReceiver(groupOf(rheo.New(nil, nil)), nil),
			"group name has 0 bytes":                                   rheo.NewReceiver(b.group.Stream().Group(""), nil),
		} {
			if _, err := r.Receive(b.t.Context(), 1); !errors.Is(err, rheo.ErrInvalid) || !strings.Contains(err.Error(), want) {
				b.t.Errorf("%v, want %s", err, want)
			}
			b.must(r.Close())
		}
		r := b.receiver(nil)
		for _, limit := range []int{-1, 0, 10_001} {
			if _, err := r.Receive(b.t.Context(), limit); !errors.Is(err, rheo.ErrInvalid) {
				b.t.Errorf("Receive of %d: %v", limit, err)
			}
		}
		r.close()
	})
}

// A receiver fetches what its callers wait for, as far as MaxInFlight leaves room, and nothing else.
func TestReceiverDemand(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append(numbered("e", 20)...)
		r := b.receiver(&rheo.ReceiverOptions{MaxInFlight: 8})
		time.Sleep(time.Minute)
		if n := b.store.Count(faultstore.Fetch); n != 0 {
			b.t.Errorf("%d fetches before the first Receive", n)
		}
		first := r.receive(5)
		expectEqual(b.t, "received", idsOf(first), numbered("e", 5))
		second := r.receive(5)
		expectEqual(b.t, "received", idsOf(second), []string{"e6", "e7", "e8"})
		third := r.receiveLater(b.t.Context(), 5)
		time.Sleep(time.Minute)
		r.expectInFlight(8)
		r.acknowledge(first[:2]...)
		expectEqual(b.t, "received", idsOf((<-third).events), []string{"e9", "e10"})
		time.Sleep(time.Minute)
		var asked []int
		for _, c := range b.store.Calls(faultstore.Fetch) {
			asked = append(asked, c.Max)
		}
		expectEqual(b.t, "fetches", asked, []int{5, 3, 2})
		r.close()
	})
}

// One fetch can serve several callers, in the order in which they came.
func TestReceiverServesSeveral(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.timing.PollInterval = time.Hour
		r := b.receiver(nil)
		first := r.receiveLater(b.t.Context(), 3)
		second := r.receiveLater(b.t.Context(), 3)
		time.Sleep(time.Second)
		b.append(numbered("e", 4)...)
		one, two := <-first, <-second
		expectEqual(b.t, "the first", idsOf(one.events), []string{"e1", "e2", "e3"})
		expectEqual(b.t, "the second", idsOf(two.events), []string{"e4"})
		r.acknowledge(append(one.events, two.events...)...)
		r.close()
		b.expectLag(0)
	})
}

// If ctx ends during a fetch, the events go to the next caller, or are given back without counting an attempt.
func TestCancelledReceive(t *testing.T) {
	t.Parallel()
	for _, next := range []bool{false, true} {
		withGroup(t, func(b *testbed) {
			b.append(numbered("e", 4)...)
			b.slowFetch(2 * time.Second)
			r := b.receiver(nil)
			ctx, cancel := context.WithTimeout(b.t.Context(), time.Second)
			defer cancel()
			cancelled := r.receiveLater(ctx, 4)
			time.Sleep(time.Second)
			if got := <-cancelled; !errors.Is(got.err, context.DeadlineExceeded) || got.events != nil {
				b.t.Errorf("Receive whose context has ended: %v, %v", got.events, got.err)
			}
			var want []string
			if next {
				events := r.receiveAll(2)
				r.acknowledge(events...)
				want = append(idsOf(events), "e3", "e4")
			} else {
				want = numbered("e", 4)
			}
			time.Sleep(5 * time.Second)
			r.expectInFlight(0)
			for _, s := range b.settlements() {
				outcome, id, _ := strings.Cut(s, " ")
				if !slices.Contains(want, id) || outcome != "release" && outcome != "acknowledge" {
					b.t.Errorf("settled %v", b.settlements())
				}
			}
			if len(b.settlements()) != 4 {
				b.t.Errorf("settled %v", b.settlements())
			}
			for _, d := range r.receive(4) {
				if d.Attempt != 1 {
					b.t.Errorf("%s is on attempt %d", d.ID, d.Attempt)
				}
			}
			r.close()
		})
	}
}

// Receive returns an error that waiting does not fix. The next Receive tries again.
func TestReceiveReturnsPermanentErrors(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, op := range []faultstore.Op{faultstore.Groups, faultstore.Fetch} {
		for _, permanent := range permanentErrors {
			withGroup(t, func(b *testbed) {
				b.append("e")
				b.store.Inject(faultstore.Times(2, faultstore.Fail(fmt.Errorf("%w: %w", permanent, errHandler))), op)
				r := b.receiver(nil)
				for range 2 {
					if _, err := r.Receive(b.t.Context(), 1); !errors.Is(err, permanent) || !errors.Is(err, errHandler) {
						b.t.Errorf("%s: Receive: %v", op, err)
					}
					if err := r.Health().Err; !errors.Is(err, permanent) {
						b.t.Errorf("%s: health: %v", op, err)
					}
					time.Sleep(time.Hour) // nobody waits, so the receiver does not ask
				}
				if n := len(b.inner.Calls(faultstore.Fetch)); n != 0 {
					b.t.Errorf("%s: %d fetches", op, n)
				}
				r.acknowledge(r.receiveAll(1)...)
				if err := r.Health().Err; err != nil {
					b.t.Errorf("%s: health: %v", op, err)
				}
				r.close()
			})
		}
	}
}

// A process may have several receivers of a group, beside a consumer.
func TestSeveralReceivers(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e1", "e2", "e3")
		first, second := b.receiver(nil), b.receiver(nil)
		one, two := first.receiveAll(1), second.receiveAll(1)
		run := b.start(nil, nil)
		if err := run.wait(); !errors.Is(err, rheo.ErrInvalid) {
			b.t.Error(err)
		}
		seen := newCalls()
		run = b.start(seen.of(nil), nil)
		synctest.Wait()
		if all := b.client.Consumers(); len(all) != 3 {
			b.t.Errorf("consumers: %+v", all)
		}
		first.acknowledge(one...)
		second.acknowledge(two...)
		run.stop()
		first.close()
		second.close()
		expectEqual(b.t, "handled by the consumer", seen.events(), []string{"e3/1"})
		if all := b.client.Consumers(); len(all) != 0 {
			b.t.Errorf("consumers at the end: %+v", all)
		}
		b.expectLag(0)
	})
}

// If the store is unreachable, Receive waits.
func TestReceiveWaitsForStore(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e")
		endOutage := b.store.Inject(faultstore.Fail(rheo.ErrUnavailable))
		r := b.receiver(nil)
		result := r.receiveLater(b.t.Context(), 1)
		time.Sleep(10 * time.Minute)
		endOutage()
		r.acknowledge((<-result).events...)
		time.Sleep(10 * time.Second)
		r.close()
		expectEqual(b.t, "logged", b.outages(), []string{outageBegan + "store.groups", outageEnded})
	})
}

// Close gives back the events without counting an attempt, and ends their contexts. Later calls return ErrClosed.
func TestReceiverClose(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e1", "e2", "e3")
		r := b.receiver(nil)
		if err := r.Health().Err; !errors.Is(err, rheo.ErrClosed) {
			b.t.Errorf("health before the first Receive: %v", err)
		}
		events := r.receiveAll(3)
		r.acknowledge(events[0])
		ctx := r.Context(b.t.Context(), events[1])
		waiting := r.receiveLater(b.t.Context(), 1)
		r.close()
		if got := <-waiting; !errors.Is(got.err, rheo.ErrClosed) {
			b.t.Errorf("a Receive that waited: %v, %v", got.events, got.err)
		}
		for _, ended := range []context.Context{ctx, r.Context(b.t.Context(), events[2])} {
			if !errors.Is(context.Cause(ended), rheo.ErrClosed) {
				b.t.Errorf("the context of an event: %v", context.Cause(ended))
			}
		}
		if _, err := r.Receive(b.t.Context(), 1); !errors.Is(err, rheo.ErrClosed) {
			b.t.Errorf("Receive: %v", err)
		}
		if err := r.Settle(b.t.Context(), nil, events[1]); !errors.Is(err, rheo.ErrClosed) {
			b.t.Errorf("Settle: %v", err)
		}
		if err := r.Health().Err; !errors.Is(err, rheo.ErrClosed) {
			b.t.Errorf("health: %v", err)
		}
		r.close() // again
		b.must(b.receiver(nil).Close())
		expectEqual(b.t, "settled", sorted(b.settlements()), []string{"acknowledge e1", "release e2", "release e3"})
		for _, d := range b.fetch(3) {
			if d.Attempt != 1 {
				b.t.Errorf("%s is on attempt %d", d.ID, d.Attempt)
			}
		}
	})
}

// Events of a fetch that returns after Close are given back.
func TestCloseDuringFetch(t *testing.T) {
	t.Parallel()
	withGroup(t, func(b *testbed) {
		b.append("e1", "e2")
		b.slowFetch(2 * time.Second)
		r := b.receiver(nil)
		result := r.receiveLater(b.t.Context(), 2)
		r.close()
		if got := <-result; !errors.Is(got.err, rheo.ErrClosed) {
			b.t.Errorf("Receive: %v, %v", got.events, got.err)
		}
		expectEqual(b.t, "settled", b.settlements(), []string{"release e1", "release e2"})
	})
}

// TestReceiversUnderFailures opens and closes receivers while the store fails at random, with callers that settle in all ways or
// not at all. Then a receiver must be able to finish all events.
func TestReceiversUnderFailures(t *testing.T) {
	t.Parallel()
	for _, ordering := range []rheo.Ordering{rheo.OrderingNone, rheo.OrderingPartition} {
		for range 10 {
			withConfig(t, 3, rheo.GroupConfig{MaxAttempts: 1000, Ordering: ordering}, (*testbed).openAndClose)
		}
	}
}

func (b *testbed) openAndClose() {
	for partition := range 3 {
		b.appendTo(partition, numbered("e", 30)...)
	}
	b.timing.LeaseDuration, b.timing.PollInterval = time.Second, 100*time.Millisecond
	fixFetch := b.store.Inject(failAtRandom(rheo.ErrUnavailable, rheo.ErrAmbiguous), faultstore.Fetch)
	fixLeases := b.store.Inject(
		failAtRandom(rheo.ErrUnavailable, rheo.ErrAmbiguous, rheo.ErrRefused, rheo.ErrStaleLease), faultstore.Renew, faultstore.Settle)
	for range 6 {
		r := b.receiver(&rheo.ReceiverOptions{MaxInFlight: 10})
		var callers sync.WaitGroup
		for range 3 {
			callers.Go(r.receiveAtRandom)
		}
		time.Sleep(time.Duration(rand.IntN(2000)) * time.Millisecond)
		if n := r.Health().InFlight; n > 10 {
			b.t.Errorf("%d in flight", n)
		}
		r.close()
		callers.Wait()
	}
	fixFetch()
	fixLeases()
	r := b.receiver(nil)
	for b.lag() > 0 {
		r.acknowledge(r.receive(100)...)
	}
	r.close()
	if info := b.info(); info.InFlight != 0 || info.DeadLetters != 0 {
		b.t.Errorf("at the end: %+v", info)
	}
}

// receiveAtRandom receives and settles events until the receiver is closed.
func (r *receiver) receiveAtRandom() {
	for {
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Duration(1+rand.IntN(500))*time.Millisecond)
		events, err := r.Receive(ctx, 1+rand.IntN(5))
		cancel()
		switch {
		case errors.Is(err, rheo.ErrClosed):
			return
		case err != nil && !errors.Is(err, context.DeadlineExceeded):
			r.t.Error(err)
			return
		}
		for _, d := range events {
			r.settleAtRandom(d)
		}
	}
}

// settleAtRandom works for some time and settles the event in any way, or not at all.
func (r *receiver) settleAtRandom(d *rheo.Delivery) {
	ctx := r.Context(r.t.Context(), d)
	select {
	case <-time.After(time.Duration(rand.IntN(200)) * time.Millisecond):
	case <-ctx.Done():
	}
	outcomes := []error{nil, nil, nil, rheo.Release(0), rheo.RetryAfter(0, errHandler), ctx.Err()}
	if n := rand.IntN(len(outcomes) + 1); n < len(outcomes) {
		_ = r.Settle(ctx, outcomes[n], d)
	}
}
