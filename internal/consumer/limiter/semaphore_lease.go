package limiter

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// The leaser is the goroutine that acquires, renews and returns a semaphore's slots. It starts when the group gets a
// MaxConcurrent, and calls the store only while the consumer has or wants slots. It outlives the fetch loop, because
// handlers keep their slots during a graceful shutdown.
//
// A smaller share applies before the write and a larger one only after it, so that a failed write can't break the limit
// (TestConcurrencyProperties).

// requestInterval is the poll interval of a process that has no slot and is next in line, so a slot can sit idle for
// this long at each handover. A process that gives up its last slot polls equally often until the slot is taken, in
// case the request is withdrawn.
const requestInterval = 100 * time.Millisecond

// leaser maintains our entry in the slot table, the stored record of who holds slots and whose request is next.
type leaser struct {
	semaphore *Semaphore
	expiry    *time.Timer // fires when the share expires
	isListed  bool        // the table contains our entry or request
	isNext    bool        // our request is next, and we have no slot
	isGiving  bool        // we gave up our last slot, and nobody has taken it yet
	isInDoubt bool        // a failed write may still be applied
	failures  int         // consecutive
	readTime  timing.RecentTime
}

// watchExpiry cancels the handlers if the lease isn't renewed in time. It needs its own goroutine because a renewal may
// hang.
func (l *leaser) watchExpiry(ctx context.Context, ended <-chan struct{}) {
	for {
		select {
		case <-ended:
			return
		case <-l.expiry.C:
		}
		if l.semaphore.dropExpired() {
			l.semaphore.config.CancelHandlers(ctx)
		}
	}
}

func (l *leaser) updateRegularly(ctx context.Context, ended <-chan struct{}) {
	stopping := l.semaphore.config.Stopping
	for {
		var due <-chan time.Time
		if l.isListed || l.failures > 0 || l.semaphore.wantsSlots() {
			l.failures = l.semaphore.config.Calls.Record(ctx, l.update(ctx))
			due = time.After(l.chooseDelay())
		}
		select {
		case <-due:
		case <-l.semaphore.wake:
		case <-stopping:
			stopping = nil
		case <-ended:
			if l.isListed || l.isInDoubt {
				_ = l.update(ctx) // on error, the slots simply expire
			}
			return
		}
	}
}

func (l *leaser) chooseDelay() time.Duration {
	delay := pollInterval/2 + rand.N(pollInterval/2)
	switch {
	case l.failures > 0:
		delay = timing.StoreBackoff.Delay(l.failures)
	case l.isNext, l.isGiving:
		delay = requestInterval
	case !l.isListed: // many processes may be waiting, and we aren't next
		delay *= 2
	}
	return min(delay, l.semaphore.config.Leases.LeaseTime()/6) // renewal is due after a third of the lease
}

// update brings the table and our share up to date, retrying if another process writes first.
func (l *leaser) update(ctx context.Context) error {
	for losses := 1; ; losses++ {
		isDone, err := l.tryUpdate(ctx)
		if isDone || err != nil {
			return err
		}
		const mostRoundTrips = 8
		jitter := rand.N(time.Millisecond + time.Duration(min(losses, mostRoundTrips))*l.readTime.Estimate)
		select {
		case <-time.After(jitter):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (l *leaser) tryUpdate(ctx context.Context) (isDone bool, err error) {
	records := l.semaphore.loadRecords()
	// Leave time for a retry if a call hangs.
	timeout := min(l.semaphore.config.Leases.LeaseTime()/4, timing.MaxCallTime)

	began := time.Now()
	timed, end := l.semaphore.config.Calls.WithTimeout(ctx, timeout)
	table, err := records.ReadPlaces(timed)
	end()
	if err != nil {
		return false, err
	}
	l.readTime.Add(time.Since(began))

	hadSlot := table.Find(l.semaphore.id).Places > 0
	demand, share, isChanged := l.semaphore.planUpdate(table, l.readTime.Estimate)
	if isChanged || l.isInDoubt { // bumping the version stops a delayed write from being applied
		timed, end := l.semaphore.config.Calls.WithTimeout(ctx, timeout)
		isStored, err := records.SwapPlaces(timed, table)
		end()
		l.isInDoubt = err != nil
		if !isStored {
			return false, err
		}
	}

	entry := table.Find(l.semaphore.id)
	l.isListed = entry.Places > 0 || table.Request.ID == l.semaphore.id
	l.isNext = entry.Places == 0 && table.Request.ID == l.semaphore.id
	l.isGiving = (hadSlot || l.isGiving) && entry.Places == 0 && share.Others < demand.Limit
	// Leave the last tenth of the lease for cancelled handlers to return.
	left := entry.Expires.Sub(table.Now) - demand.Lease/10
	return l.semaphore.adoptShare(share, entry.Places, demand.Limit, began.Add(left), l.expiry), nil
}
