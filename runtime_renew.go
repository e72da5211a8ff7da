package rheo

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/store"
)

// A lease is short, so that others soon get the events of a process that was killed. A handler may take much longer. So
// the renewer extends all leases of the run in one call: with leases of 15 seconds, every 5 seconds. If one renewal
// fails, there is time for another.

// renewer renews all leases of a run when a third of their time is over. If a lease was lost or given up, it ends the context of the
// handler. While a handler is slow, it renews at least every slowRenewInterval.
type renewer struct {
	run      *run
	duration time.Duration // of a lease, as the options say; see leaseTime
	calls    storeCalls
	now      chan struct{} // makes it renew at once, because one lost lease is often not the only one
	failing  atomic.Bool   // the last renewal has failed
}

func newRenewer(r *run, duration time.Duration) *renewer {
	return &renewer{
		run: r, duration: duration, calls: storeCalls{run: r, operation: "store.renew"},
		now: make(chan struct{}, 1),
	}
}

// leaseTime returns how long a new or renewed lease lasts. That is longer than the options say while calls are so slow that a renewal could
// come too late. Lost leases would cause more calls, which makes the store slower still, and healthy events would be blamed for crashes.
func (r *renewer) leaseTime() time.Duration {
	const (
		callsInLease = 6
		longest      = time.Minute
	)
	return max(r.duration, min(callsInLease*r.run.outage.callTime.slowestCall(), longest))
}

// renewRegularly renews until ctx ends.
func (r *renewer) renewRegularly(ctx context.Context) {
	next := time.Now().Add(r.duration / 3)
	timer := time.NewTimer(min(r.duration/3, slowRenewInterval))
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			if left := time.Until(next); left > 0 && !r.run.hasSlowHandler() {
				timer.Reset(min(left, slowRenewInterval))
				continue
			}
		case <-r.now:
		}
		began := time.Now() // a slow store must not delay the next renewal
		next = began.Add(r.duration / 3)
		if r.run.pace.isShared() { // processes that have started together should not renew together
			next = next.Add(-rand.N(r.duration / 6))
		}
		if failures := r.renewAll(ctx); failures > 0 {
			next = earlierOf(next, time.Now().Add(storeBackoff.delay(failures)))
		}
		timer.Reset(time.Until(earlierOf(next, began.Add(slowRenewInterval))))
	}
}

func earlierOf(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func laterOf(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// renewAll returns how many times in a row it has failed.
func (r *renewer) renewAll(ctx context.Context) (failures int) {
	all := r.run.leases.list()
	var failure error
	for leases := range slices.Chunk(all, store.MaxBatch) {
		if err := r.renewLeases(ctx, leases); err != nil {
			failure = err
		}
	}
	if ctx.Err() != nil { // everything is settled, so the result does not matter
		return 0
	}
	r.run.health.set(renewCall, failure)
	r.failing.Store(failure != nil && !r.run.endsRun(failure)) // otherwise the next fetch must return the error
	if failure != nil {
		return r.calls.recordFailure(ctx, failure)
	}
	r.calls.recordSuccess(ctx)
	trySend(r.run.wakeups.room)
	return 0
}

// isBehind reports whether leases may expire because they could not be renewed. The run must not fetch then: it would take events
// from its own handlers.
func (r *renewer) isBehind() bool { return r.failing.Load() && r.run.leases.len() > 0 }

// renewLeases returns the first error that says nothing about a lease.
func (r *renewer) renewLeases(ctx context.Context, leases []*heldLease) (failure error) {
	var lost []*heldLease
	var reasons []error
	for i, err := range r.callStore(ctx, leases) {
		switch {
		case errors.Is(err, ErrGivenUp):
			r.run.stopGivenUp(leases[i], err)
		case err == nil, isLost(err) && (leases[i].ackedTx.Load() || leases[i].isDecided()): // it may just have been settled
		case isLost(err):
			lost = append(lost, leases[i])
			reasons = append(reasons, err)
		case failure == nil:
			failure = err
		}
	}
	r.run.dropLost(ctx, lost, reasons)
	return failure
}

// callStore returns nil or an error for each lease.
func (r *renewer) callStore(ctx context.Context, leases []*heldLease) []error {
	request := store.RenewRequest{
		Stream: r.run.group.stream.name, Group: r.run.group.name,
		Leases: make([]store.Lease, len(leases)), LeaseDuration: r.leaseTime(),
	}
	for i, l := range leases {
		request.Leases[i] = l.currentLease()
	}
	ctx, end := r.calls.limitTime(ctx, min(maxCallTime, request.LeaseDuration/2)) // if it hangs, there is time for another before the leases expire
	defer end()
	errs, err := r.run.client.store.Renew(ctx, request)
	if err != nil {
		return slices.Repeat([]error{err}, len(leases))
	}
	return errs
}
