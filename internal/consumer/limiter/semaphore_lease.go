package limiter

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// The leaser is the goroutine that takes, renews and gives back the places of a semaphore. It starts when the group
// gets a MaxConcurrent, and calls the store only while the run has or wants places. It outlives the fetch loop, because
// handlers keep their places during a graceful shutdown.
//
// The order of its steps keeps the limit, even if a write fails: a smaller share applies before the write, and a larger
// one only after it (TestConcurrencyProperties).

// requestInterval is the time between the reads of the one process that is next, and has no place yet. A place can be
// unused for this long in each turn. A process that gives up its last place reads as often until that is taken, because
// the request may be withdrawn.
const requestInterval = 100 * time.Millisecond

// leaser reads and writes the table, the stored record of who has the places and whose request for more is next.
type leaser struct {
	semaphore *Semaphore
	expiry    *time.Timer // fires when the share ends, unless it is renewed
	isListed  bool        // the table has an entry or a request of this run
	isNext    bool        // it has the request, and no place
	isGiving  bool        // it has given up its last place, and nobody has taken it yet
	isInDoubt bool        // a write has failed, and may still arrive
	failures  int         // in a row
	readTime  timing.RecentTime
}

// watchExpiry cancels the handlers if the lease was not renewed. It has its own goroutine, because a renewal may hang.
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
		if l.isListed || l.failures > 0 || l.semaphore.wantsPlaces() {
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
				_ = l.update(ctx) // otherwise the places expire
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
	case !l.isListed: // many may wait, and none of them is next
		delay *= 2
	}
	return min(delay, l.semaphore.config.Leases.LeaseTime()/6) // a renewal is due after a third
}

// update brings the table and the share up to date. If another process writes first, it tries again.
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
	timeout := min(l.semaphore.config.Leases.LeaseTime()/4, timing.MaxCallTime) // if a call hangs, there is time for another

	began := time.Now()
	timed, end := l.semaphore.config.Calls.WithTimeout(ctx, timeout)
	table, err := records.ReadPlaces(timed)
	end()
	if err != nil {
		return false, err
	}
	l.readTime.Add(time.Since(began))

	hadPlace := table.Find(l.semaphore.id).Places > 0
	demand, share, isChanged := l.semaphore.planUpdate(table, l.readTime.Estimate)
	if isChanged || l.isInDoubt { // a new version makes the doubtful write fail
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
	l.isGiving = (hadPlace || l.isGiving) && entry.Places == 0 && share.Others < demand.Limit
	left := entry.Expires.Sub(table.Now) - demand.Lease/10 // cancelled handlers have the last tenth to return
	return l.semaphore.adoptShare(share, entry.Places, demand.Limit, began.Add(left), l.expiry), nil
}
