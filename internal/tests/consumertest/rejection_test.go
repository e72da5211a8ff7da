package consumertest

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/faultstore"
	"github.com/rheo-go/rheo/store"
)

// waysToDie has the ways in which a handler makes a dead letter at the last attempt.
var waysToDie = map[string]func(ctx context.Context) error{
	"reject":  func(context.Context) error { return rheo.Reject(errHandler) },
	"error":   func(context.Context) error { return errHandler },
	"panic":   func(context.Context) error { panic(errHandler) },
	"exit":    func(context.Context) error { runtime.Goexit(); return nil },
	"timeout": func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
	"hang":    func(context.Context) error { passTime(12 * time.Second); return nil },
}

// troubledSettles returns faults for the first settlements. Each list of faults serves one test.
func troubledSettles() []faultstore.Fault {
	return []faultstore.Fault{
		faultstore.Delay(100 * time.Millisecond),
		faultstore.Times(8, faultstore.Fail(rheo.ErrUnavailable)),
		faultstore.Times(1, faultstore.Fail(rheo.ErrRefused)),
		faultstore.Times(1, faultstore.LoseReply(rheo.ErrAmbiguous)),
		faultstore.All( // the call was not stored, and then the lease is lost
			faultstore.Times(1, faultstore.Fail(rheo.ErrAmbiguous)), faultstore.Times(1, faultstore.Fail(rheo.ErrStaleLease)),
		),
	}
}

func TestNextEventBeginsAfterTheDeadLetterIsStored(t *testing.T) {
	for way, die := range waysToDie {
		for _, batches := range []bool{false, true} {
			for i, fault := range troubledSettles() {
				t.Run(fmt.Sprintf("%s, batches %v, fault %d", way, batches, i), func(t *testing.T) {
					withConfig(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey, MaxAttempts: 2}, func(b *testbed) {
						b.appendWithKey("a", "dead")
						b.settle(store.Retry, b.fetch(1)...) // so a batch handler gets it alone
						b.appendWithKey("a", "next")
						b.store.Inject(fault, faultstore.Settle)
						b.expectNextAfterDead(die, batches)
					})
				})
			}
		}
	}
}

func (b *testbed) expectNextAfterDead(die func(context.Context) error, batches bool) {
	var handled atomic.Int64
	handler := func(ctx context.Context, d *rheo.Delivery) error {
		if d.ID == "dead" {
			return die(ctx)
		}
		handled.Add(1)
		if b.info().DeadLetters != 1 {
			b.t.Error("the next event has begun before the store had the dead letter")
		}
		return nil
	}
	options := &rheo.ConsumerOptions{HandlerTimeout: time.Second}
	c := rheo.NewConsumer(b.group, handler, options)
	if batches {
		c = rheo.NewBatchConsumer(b.group, func(ctx context.Context, batch []*rheo.Delivery) error {
			return handler(ctx, batch[0])
		}, options)
	}
	run := b.run(c)
	b.pass(time.Minute)
	run.stop()
	if n := handled.Load(); n != 1 || b.lag() != 0 {
		b.t.Errorf("the next event was handled %d times, and the lag is %d", n, b.lag())
	}
}

func TestRejectionsGiveNothingBack(t *testing.T) {
	t.Parallel()
	withConfig(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey}, func(b *testbed) {
		b.appendWithKey("a", numbered("e", 5)...)
		b.store.Inject(faultstore.Delay(10*time.Millisecond), faultstore.Settle)
		run := b.start(func(context.Context, *rheo.Delivery) error { return rheo.Reject(errHandler) }, nil)
		b.pass(51 * time.Millisecond)
		b.expectLag(0)
		run.stop()
		if _, all := b.countReleases(); all != 0 {
			b.t.Errorf("%d events were given back", all)
		}
	})
}

func TestReceiverLosesTheEventsBehindAnUnconfirmedRejection(t *testing.T) {
	t.Parallel()
	for i, fault := range troubledSettles() {
		withConfig(t, 1, inOrder, func(b *testbed) {
			b.append("dead", "next")
			receiver := rheo.NewReceiver(b.group, nil)
			defer receiver.Close()
			got, err := receiver.Receive(b.t.Context(), 2)
			b.must(err)
			b.store.Inject(fault, faultstore.Settle)
			ctx, cancel := context.WithTimeout(b.t.Context(), time.Second)
			defer cancel()
			err = receiver.Settle(ctx, rheo.Reject(errHandler), got[0])
			cause := context.Cause(receiver.Context(b.t.Context(), got[1]))
			if isConfirmed := i == 0; isConfirmed == errors.Is(cause, rheo.ErrStaleLease) {
				b.t.Errorf("fault %d: Settle returns %v, and the context of the next event has the cause %v", i, err, cause)
			}
		})
	}
}
