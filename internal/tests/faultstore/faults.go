package faultstore

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// The predefined faults come in two kinds, because callers must cope with both: either the call never reaches the store
// (Fail, Hold), or it does but the reply is lost or late (LoseReply, HoldReply).

// Next passes an intercepted call on.
type Next func(ctx context.Context, c *Call) error

// Fault intercepts a call to the store. It may pass the call on to next, and returns the error that the caller gets.
// Write your own, or combine the predefined faults.
type Fault func(ctx context.Context, c *Call, next Next) error

// Fail returns err without making the call.
func Fail(err error) Fault {
	return func(context.Context, *Call, Next) error { return err }
}

// LoseReply makes the call and then returns err.
func LoseReply(err error) Fault {
	return func(ctx context.Context, c *Call, next Next) error {
		if failed := next(ctx, c); failed != nil {
			return failed
		}
		return err
	}
}

// Hold delays the call until gate is closed or receives a value. If ctx is cancelled first, Hold returns
// [rheo.ErrUnavailable] without making the call.
func Hold(gate <-chan struct{}) Fault {
	return func(ctx context.Context, c *Call, next Next) error {
		select {
		case <-gate:
			return next(ctx, c)
		case <-ctx.Done():
			return fmt.Errorf("%w: the call was held back: %w", rheo.ErrUnavailable, ctx.Err())
		}
	}
}

// HoldReply makes the call, but delays the reply until gate is closed or receives a value. If ctx is cancelled first,
// it returns [rheo.ErrAmbiguous].
func HoldReply(gate <-chan struct{}) Fault {
	return func(ctx context.Context, c *Call, next Next) error {
		err := next(ctx, c)
		select {
		case <-gate:
			return err
		case <-ctx.Done():
			return fmt.Errorf("%w: the reply was held back: %w", rheo.ErrAmbiguous, ctx.Err())
		}
	}
}

// Delay is like [Hold], but waits for d.
func Delay(d time.Duration) Fault { return holdFor(d, Hold) }

// DelayReply is like [HoldReply], but waits for d.
func DelayReply(d time.Duration) Fault { return holdFor(d, HoldReply) }

func holdFor(d time.Duration, hold func(<-chan struct{}) Fault) Fault {
	return func(ctx context.Context, c *Call, next Next) error {
		over := make(chan struct{})
		timer := time.AfterFunc(d, func() { close(over) })
		defer timer.Stop()
		return hold(over)(ctx, c, next)
	}
}

// FailLeases fails the individual leases in a Settle or Renew call for which choose returns an error. Those leases
// never reach the store.
func FailLeases(choose func(store.Lease) error) Fault {
	return func(ctx context.Context, c *Call, next Next) error {
		passed := *c
		passed.Settlements = nil
		passed.Leases = nil
		results := make([]error, max(len(c.Settlements), len(c.Leases)))
		for i := range results {
			results[i] = choose(leaseAt(c, i))
			if results[i] == nil {
				passed.addLease(c, i)
			}
		}
		if err := next(ctx, &passed); err != nil {
			return err
		}
		left := passed.Results
		for i := range results {
			if results[i] == nil {
				results[i] = left[0]
				left = left[1:]
			}
		}
		c.Results = results
		return nil
	}
}

// LoseResults is like [FailLeases], but passes every lease to the store and replaces only the results.
func LoseResults(choose func(store.Lease) error) Fault {
	return func(ctx context.Context, c *Call, next Next) error {
		if err := next(ctx, c); err != nil {
			return err
		}
		for i := range c.Results {
			if err := choose(leaseAt(c, i)); err != nil {
				c.Results[i] = err
			}
		}
		return nil
	}
}

func leaseAt(c *Call, i int) store.Lease {
	if c.Op == Settle {
		return c.Settlements[i].Lease
	}
	return c.Leases[i]
}

func (c *Call) addLease(from *Call, i int) {
	if c.Op == Settle {
		c.Settlements = append(c.Settlements, from.Settlements[i])
	} else {
		c.Leases = append(c.Leases, from.Leases[i])
	}
}

// Times applies the fault to the first n calls.
func Times(n int, fault Fault) Fault {
	var seen atomic.Int64
	return func(ctx context.Context, c *Call, next Next) error {
		if seen.Add(1) > int64(n) {
			return next(ctx, c)
		}
		return fault(ctx, c, next)
	}
}

// When applies the fault to the calls for which choose returns true.
func When(choose func(*Call) bool, fault Fault) Fault {
	return func(ctx context.Context, c *Call, next Next) error {
		if !choose(c) {
			return next(ctx, c)
		}
		return fault(ctx, c, next)
	}
}

// All chains faults, with the first one outermost.
func All(faults ...Fault) Fault {
	return func(ctx context.Context, c *Call, next Next) error {
		for _, fault := range slices.Backward(faults) {
			inner := next
			next = func(ctx context.Context, c *Call) error { return fault(ctx, c, inner) }
		}
		return next(ctx, c)
	}
}
