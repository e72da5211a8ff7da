package lease

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// A lease is short, so that others soon get the events of a process that was killed. A handler may take much longer. So the renewer, a goroutine of
// each consumer or receiver, extends all its leases together: with leases of 15 seconds, every 5 seconds. If one renewal fails, there is time for
// another.
//
// The store's answer can also cancel the context of a handler, for two reasons:
//
//   - The lease is lost, for example to another consumer. The renewer drops it, unless this process may have ended the lease itself.
//   - An operator has given up the event (store.GiveUpInFlight). The event keeps
//     its lease until its handler returns, and becomes a dead letter when it is released.
//
// The times below may be tuned, as long as a failed renewal can be repeated before the lease expires (TestHangingRenewal).

// A process learns only from a renewal that an event was given up. So the renewer also checks every slowRenewInterval for a handler that has worked
// for slowHandlerTime, and then renews early. TestGiveUpEndsContextWithinFiveSeconds needs their sum to stay below 5 seconds.
const (
	slowRenewInterval = 4 * time.Second
	slowHandlerTime   = 500 * time.Millisecond
)

// On a shared ledger, renewals are slowRenewalSpacing times their latency apart, as far as the leases allow. Under
// overload, they would otherwise leave no time for other calls (TestSlowRenewalsLeaveTimeForOtherCalls).
const slowRenewalSpacing = 8

// renewer renews all leases when a third of their time is over. While a handler is slow, it renews at least every slowRenewInterval.
type renewer struct {
	*Config
	leases  *Manager
	now     chan struct{}         // makes it renew at once, because one lost lease is often not the only one
	failure atomic.Pointer[error] // of the last renewal
}

// LeaseTime returns how long a new or renewed lease lasts. That is longer than the options say while calls are so slow that a renewal could
// come too late. Lost leases would cause more calls, which makes the store slower still, and healthy events would be blamed for crashes
// (TestLeasesOutlastTheQueue).
//
// limiter.Semaphore leases the places of MaxConcurrent for the same time. From it follow the limits of its poll delay
// and call timeout, and when it cancels the handlers if it cannot renew.
func (m *Manager) LeaseTime() time.Duration {
	const (
		callsInLease = 6           // a lease must outlast the fetch, a renewal and its retry, even if they become slower
		longest      = time.Minute // if the process is killed, its events wait until their leases expire
	)
	return max(m.config.Duration, min(callsInLease*m.config.CallTime.SlowestCall(), longest))
}

// usualInterval returns the time between two renewals.
func (r *renewer) usualInterval() time.Duration { return r.Duration / 3 }

// renewRegularly renews until ctx is cancelled.
func (r *renewer) renewRegularly(ctx context.Context) {
	due := time.Now().Add(r.usualInterval())
	timer := time.NewTimer(min(r.usualInterval(), slowRenewInterval)) // fires when a renewal is due, or to check for slow handlers
	defer timer.Stop()
	for {
		var leases []*Lease
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			if left := time.Until(due); left > 0 && !r.leases.hasSlowHandler() {
				timer.Reset(min(left, slowRenewInterval))
				continue
			}
			leases = r.listUnlessFresh()
		case <-r.now:
			leases = r.leases.List()
		}
		began := time.Now()
		leaseTime := r.leases.LeaseTime()
		failures := r.renewAll(ctx, leases)
		due = began.Add(r.usualInterval()) // from began, so that a slow store does not delay it
		earliest := began
		if failures > 0 {
			due = timing.Earlier(due, time.Now().Add(timing.StoreBackoff.Delay(failures)))
		} else if r.Pace.IsShared() {
			earliest = began.Add(min(slowRenewalSpacing*time.Since(began), leaseTime/3))
		}
		timer.Reset(time.Until(timing.Later(earliest, timing.Earlier(due, began.Add(slowRenewInterval)))))
	}
}

// listUnlessFresh returns all leases, or none if all were fetched so recently that the next renewal is soon enough. So quick handlers cause no
// renewals, which would delay the fetches (TestQuickHandlersCauseNoRenewals).
func (r *renewer) listUnlessFresh() []*Lease {
	fresh := min(r.usualInterval()/10, slowHandlerTime) // so a skipped renewal costs little of the lease
	all := r.leases.List()
	if slices.ContainsFunc(all, func(l *Lease) bool { return l.TimeSinceFetch() >= fresh }) {
		return all
	}
	return nil
}

// renewAll returns how many times in a row it has failed.
func (r *renewer) renewAll(ctx context.Context, all []*Lease) (failures int) {
	var failure error
	for leases := range slices.Chunk(all, store.MaxBatch) {
		if err := r.renewLeases(ctx, leases); err != nil {
			failure = err
		}
	}
	if ctx.Err() != nil { // everything is settled, so the result does not matter
		return 0
	}
	r.failure.Store(&failure)
	failures = r.Renewals.Record(ctx, failure)
	timing.TrySend(r.Room) // wakes the fetch loop, which leaves out the partitions whose renewals fail
	return failures
}

// renewLeases renews leases in one call, and drops the lost ones. It returns the first other error, such as a timeout.
func (r *renewer) renewLeases(ctx context.Context, leases []*Lease) (failure error) {
	var lost []*Lease
	var reasons []error
	for i, err := range r.callStore(ctx, leases) {
		l := leases[i]
		switch {
		case err == nil:
			l.isRenewalBehind.Store(false)
		case errors.Is(err, store.ErrGivenUp): // release it now if no handler has begun, and otherwise cancel the handler
			r.leases.ReleaseUnstarted(leases[i : i+1])
			l.endContexts(err)
		case !errkind.IsLost(err):
			l.isRenewalBehind.Store(true)
			failure = cmp.Or(failure, err)
		case l.hasBegunTx(), l.IsDecided(): // this process's own transaction or outcome may have ended the lease; settling it will tell
		default:
			lost = append(lost, l)
			reasons = append(reasons, err)
		}
	}
	r.leases.dropLost(ctx, lost, reasons)
	return failure
}

// callStore returns nil or an error for each lease.
func (r *renewer) callStore(ctx context.Context, leases []*Lease) []error {
	request := store.RenewRequest{
		Stream: r.Group.Stream, Group: r.Group.Group,
		Leases: make([]store.Lease, len(leases)), LeaseDuration: r.leases.LeaseTime(),
	}
	for i, l := range leases {
		request.Leases[i] = l.currentToken()
	}
	timeout := min(timing.MaxCallTime, request.LeaseDuration/2) // if the call hangs, there is time for another before the leases expire
	ctx, end := r.Renewals.WithTimeout(ctx, timeout)
	defer end()
	errs, err := r.Store.Renew(ctx, request)
	if err != nil {
		return slices.Repeat([]error{err}, len(leases))
	}
	return errs
}
