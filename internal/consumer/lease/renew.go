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

// Leases are short, so that a killed process's events are soon redelivered, but a handler may take much longer. The
// renewer is a goroutine that extends all of a consumer's leases together, every third of the lease duration. A failed
// renewal must leave time for a retry before the leases expire (TestHangingRenewal).
//
// The store's reply can cancel a handler's context for two reasons:
//
//   - The lease was lost. The renewer drops it, unless this process may have ended the lease itself.
//   - An operator gave up the event (store.GiveUpInFlight). It stays leased until its handler returns, and becomes a
//     dead letter when it is released.

// Only a renewal tells a process that an operator has given up an event. The renewer therefore renews every
// slowRenewInterval while any handler has been running for slowHandlerTime. Their sum must stay below 5 seconds
// (TestGiveUpEndsContextWithinFiveSeconds).
const (
	slowRenewInterval = 4 * time.Second
	slowHandlerTime   = 500 * time.Millisecond
)

// When processes share a ledger, the gap between renewals is slowRenewalSpacing times their latency, as far as the
// lease duration allows. Otherwise they would crowd out other calls under overload
// (TestSlowRenewalsLeaveTimeForOtherCalls).
const slowRenewalSpacing = 8

type renewer struct {
	*Config
	leases  *Manager
	now     chan struct{}         // triggers a renewal, because one lost lease often means more
	failure atomic.Pointer[error] // error of the last renewal
	// overdueAt is when leases start to expire without another renewal, in Unix nanoseconds. It uses the wall clock,
	// because the monotonic clock can stand still while the machine sleeps.
	overdueAt atomic.Int64
}

// RenewIfOverdue triggers a renewal if leases may have expired since the last one, as when a debugger has suspended the
// process. It reports whether they may have, in which case a fetch could take events from the process's own handlers.
func (m *Manager) RenewIfOverdue() (isOverdue bool) {
	overdueAt := m.renewer.overdueAt.Load() // 0 until the renewer starts
	if overdueAt == 0 || time.Now().UnixNano() < overdueAt || m.Len() == 0 {
		return false
	}
	timing.TrySend(m.renewer.now)
	return true
}

func (r *renewer) noteRenewal(at time.Time, leaseTime time.Duration) {
	margin := leaseTime / 10 // for a fetch to reach the store
	r.overdueAt.Store(at.Add(leaseTime - margin).UnixNano())
}

// LeaseTime returns how long a new or renewed lease lasts. It exceeds the configured duration while the store is so
// slow that a renewal could come too late. Lost leases would add to the load, and healthy events would be blamed for
// crashes (TestLeasesOutlastTheQueue).
//
// limiter.Semaphore leases its concurrency slots for the same time, and derives its timeouts from it.
func (m *Manager) LeaseTime() time.Duration {
	const (
		callsInLease = 6           // must cover the fetch, a renewal and its retry, even if they slow down
		longest      = time.Minute // bounds how long a killed process's events have to wait
	)
	return max(m.config.Duration, min(callsInLease*m.config.CallTime.SlowestCall(), longest))
}

func (r *renewer) usualInterval() time.Duration { return r.Duration / 3 }

func (r *renewer) renewRegularly(ctx context.Context) {
	due := time.Now().Add(r.usualInterval())
	// The timer fires when a renewal is due, and in between to check for slow handlers.
	timer := time.NewTimer(min(r.usualInterval(), slowRenewInterval))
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
		if failures == 0 {
			r.noteRenewal(began, leaseTime)
		} else { // the failed leases are marked, so that only their partitions have to wait
			r.noteRenewal(time.Now(), leaseTime)
		}
		timing.TrySend(r.Room) // the fetch loop may be waiting for this renewal

		due = began.Add(r.usualInterval()) // count from the start, so that a slow store doesn't delay it
		earliest := began
		if failures > 0 {
			due = timing.Earlier(due, time.Now().Add(timing.StoreBackoff.Delay(failures)))
		} else if r.Pace.IsShared() {
			earliest = began.Add(min(slowRenewalSpacing*time.Since(began), leaseTime/3))
		}
		timer.Reset(time.Until(timing.Later(earliest, timing.Earlier(due, began.Add(slowRenewInterval)))))
	}
}

// listUnlessFresh returns all leases, or nil if they are all new enough to wait for the next renewal. Quick handlers
// thus cause no renewals, which would delay fetches (TestQuickHandlersCauseNoRenewals).
func (r *renewer) listUnlessFresh() []*Lease {
	fresh := min(r.usualInterval()/10, slowHandlerTime) // short, so that skipping a renewal is safe
	all := r.leases.List()
	if slices.ContainsFunc(all, func(l *Lease) bool { return l.TimeSinceFetch() >= fresh }) {
		return all
	}
	return nil
}

// renewAll returns the number of consecutive failures.
func (r *renewer) renewAll(ctx context.Context, all []*Lease) (failures int) {
	var failure error
	for leases := range slices.Chunk(all, store.MaxBatch) {
		if err := r.renewLeases(ctx, leases); err != nil {
			failure = err
		}
	}
	if ctx.Err() != nil { // shutting down, and the settler has finished
		return 0
	}
	r.failure.Store(&failure)
	return r.Renewals.Record(ctx, failure)
}

// renewLeases renews leases in one call and drops those that were lost. It returns the first error of any other kind.
func (r *renewer) renewLeases(ctx context.Context, leases []*Lease) (failure error) {
	var lost []*Lease
	var reasons []error
	for i, err := range r.callStore(ctx, leases) {
		l := leases[i]
		switch {
		case err == nil:
			l.isRenewalBehind.Store(false)
		case errors.Is(err, store.ErrGivenUp): // release the event if unstarted; otherwise cancel its handler
			r.leases.ReleaseUnstarted(leases[i : i+1])
			l.endContexts(err)
		case !errkind.IsLost(err):
			l.isRenewalBehind.Store(true)
			failure = cmp.Or(failure, err)
		case l.HasBegunTx(), l.IsDecided(): // we may have ended the lease ourselves; settling it will tell
		default:
			lost = append(lost, l)
			reasons = append(reasons, err)
		}
	}
	r.leases.dropLost(ctx, lost, reasons)
	return failure
}

// callStore returns one result per lease.
func (r *renewer) callStore(ctx context.Context, leases []*Lease) []error {
	request := store.RenewRequest{
		Stream: r.Group.Stream, Group: r.Group.Group,
		Leases: make([]store.Lease, len(leases)), LeaseDuration: r.leases.LeaseTime(),
	}
	for i, l := range leases {
		request.Leases[i] = l.currentToken()
	}
	// If the call hangs, leave time for a retry before the leases expire.
	timeout := min(timing.MaxCallTime, request.LeaseDuration/2)
	ctx, end := r.Renewals.WithTimeout(ctx, timeout)
	defer end()
	errs, err := r.Store.Renew(ctx, request)
	if err != nil {
		return slices.Repeat([]error{err}, len(leases))
	}
	return errs
}
