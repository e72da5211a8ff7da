package limiter

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/places"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/ratestate"
	"github.com/rheo-go/rheo/internal/timing"
)

// The leaser is the goroutine that takes, renews and gives back the places of a semaphore. It starts when the group
// gets a MaxConcurrent, and calls the store only while the run has or wants places. It outlives the fetch loop, because
// handlers keep their places during a graceful shutdown.
//
// The order of its steps keeps the limit, even if a write fails: a smaller share applies before the write, and a larger
// one only after it (TestConcurrencyProperties).

const (
	// minTurn is the least time between two requests that are served. A place is unused while it changes hands.
	minTurn = 3 * time.Second
	// requestInterval is the time between the reads of the one process that is next, and has no place yet.
	requestInterval = 200 * time.Millisecond
	// limitInterval is how often a run that fetches no events asks whether the limit has changed.
	limitInterval = 2 * time.Second
)

// leaser has the fields that need no lock. It changes those of the Semaphore under mu.
type leaser struct {
	*Semaphore
	expiry     *time.Timer // fires at validTill
	isListed   bool        // the table has an entry or a request of this run
	isNext     bool        // it has the request, and no place
	isInDoubt  bool        // a write has failed, and may still arrive
	failures   int         // in a row
	shortSince rates.Time
	readTime   timing.RecentTime
}

// Start lets the semaphore lease places. Call stop when no handler runs any more: it gives the places back, unless its
// context is cancelled first. The places of handlers that still run are left to expire.
func (s *Semaphore) Start(ctx context.Context) (stop func(context.Context)) {
	leasing, endLeasing := context.WithCancel(ctx)
	ended := make(chan struct{})
	var goroutines sync.WaitGroup
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startLeaser = sync.OnceFunc(func() {
		l := &leaser{Semaphore: s, expiry: time.NewTimer(0)}
		goroutines.Go(func() { l.watchExpiry(leasing, ended) })
		goroutines.Go(func() { l.updateRegularly(leasing, ended) })
	})
	return func(ctx context.Context) {
		defer endLeasing()
		forget := context.AfterFunc(ctx, endLeasing)
		defer forget()
		s.mu.Lock()
		s.startLeaser = func() {}
		s.mu.Unlock()
		close(ended)
		goroutines.Wait()
	}
}

// watchExpiry cancels the handlers if the lease was not renewed. It has its own goroutine, because a renewal may hang.
func (l *leaser) watchExpiry(ctx context.Context, ended <-chan struct{}) {
	for {
		select {
		case <-ended:
			return
		case <-l.expiry.C:
		}
		if l.dropExpired() {
			l.config.CancelHandlers(ctx)
		}
	}
}

// dropExpired gives up the share if its lease is over, and reports whether handlers still use it.
func (s *Semaphore) dropExpired() (isInUse bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stored == 0 || time.Until(s.validTill) > 0 {
		return false
	}
	s.stored = 0
	s.lowerShare(0, 0)
	return s.limit > 0 && s.running > 0
}

func (l *leaser) updateRegularly(ctx context.Context, ended <-chan struct{}) {
	stopping := l.config.Stopping
	for {
		var due <-chan time.Time
		if l.isListed || l.failures > 0 || l.wantsPlaces() {
			l.failures = l.config.Calls.Record(ctx, l.update(ctx))
			due = time.After(l.chooseDelay())
		}
		select {
		case <-due:
		case <-l.wake:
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
	case l.isNext:
		delay = requestInterval
	case !l.isListed: // many may wait, and none of them is next
		delay *= 2
	}
	return min(delay, l.config.Leases.LeaseTime()/6) // a renewal is due after a third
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
	l.mu.Lock()
	records := l.records
	l.mu.Unlock()
	timeout := min(l.config.Leases.LeaseTime()/4, timing.MaxCallTime) // if a call hangs, there is time for another

	began := time.Now()
	timed, end := l.config.Calls.WithTimeout(ctx, timeout)
	table, err := records.ReadPlaces(timed)
	end()
	if err != nil {
		return false, err
	}
	l.readTime.Add(time.Since(began))

	demand, share, isChanged := l.planUpdate(table)
	if isChanged || l.isInDoubt { // a new version makes the doubtful write fail
		timed, end := l.config.Calls.WithTimeout(ctx, timeout)
		isStored, err := records.SwapPlaces(timed, table)
		end()
		l.isInDoubt = err != nil
		if !isStored {
			return false, err
		}
	}

	entry := table.Find(l.id)
	l.isListed = entry.Places > 0 || table.Request.ID == l.id
	l.isNext = entry.Places == 0 && table.Request.ID == l.id
	left := entry.Expires.Sub(table.Now) - demand.Lease/10 // cancelled handlers have the last tenth to return
	return l.adoptShare(share, entry.Places, demand.Limit, began.Add(left)), nil
}

// planUpdate changes the table. If the share becomes smaller, that applies at once.
func (l *leaser) planUpdate(table *ratestate.Places) (d places.Demand, share places.Share, isChanged bool) {
	slow, hasIncident := l.config.CountSlow() // before the lock, because the circuit breaker calls Share
	leaseTime := l.config.Leases.LeaseTime()
	hasEvents := l.config.Leases.Len() > 0

	l.mu.Lock()
	defer l.mu.Unlock()
	l.turn = l.chooseTurn()
	d = places.Demand{
		ID: l.id, Limit: l.limit, Lease: leaseTime, Turn: l.turn, Capacity: l.capacity, Wanted: l.countWanted(hasIncident),
		Used: max(l.used.read(pollInterval), l.running), KnowsSlow: hasIncident, Pinned: slow,
	}
	if l.limit > 0 {
		d.Running = l.running
	}
	if hasEvents { // they may wait for their batch to fill up
		d.Used = max(d.Used, 1)
	}
	if time.Since(l.pinnedAt) < l.turn {
		d.Pinned = max(d.Pinned, 1)
	}
	if time.Since(l.shortAt) < l.turn || hasIncident && l.share.ForSlow == 0 {
		d.ShortSince = cmp.Or(l.shortSince, table.Now)
	}
	l.shortSince = d.ShortSince

	share, isChanged = table.Update(&d, table.Now)
	l.lowerShare(share.Places, share.ForSlow)
	return d, share, isChanged
}

// chooseTurn makes turns longer on a slow store, so that the round trips of a handover stay a small part of them.
func (l *leaser) chooseTurn() time.Duration {
	const (
		roundTrips = 200
		longest    = 15 * time.Second
	)
	return min(max(roundTrips*l.readTime.Estimate, minTurn), longest)
}

// adoptShare lets the handlers use a share that is stored. It returns false if the limit has changed meanwhile.
func (l *leaser) adoptShare(share places.Share, stored, limit int, validTill time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if limit != l.limit {
		return false
	}
	if stored != l.stored { // it goes behind the others that wait
		l.shortSince = 0
	}
	if stored > l.stored {
		l.shortAt = time.Time{}
	}
	if !l.hasAnswer || share.Places > l.countPlaces() || share.ForSlow > l.share.ForSlow {
		l.wakeFetchLoop()
	}
	if stored > max(share.Places, l.running) { // a handler has returned during the write
		timing.TrySend(l.wake)
	}
	l.hasAnswer = true
	l.share = share
	l.stored = stored
	l.validTill = validTill
	l.expiry.Reset(time.Until(validTill))
	l.answerWaiters()
	return true
}

func (s *Semaphore) wantsPlaces() bool {
	_, hasIncident := s.config.CountSlow()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.countWanted(hasIncident) > 0
}

// countWanted returns how many places the run has a use for. The caller holds the lock.
func (s *Semaphore) countWanted(hasIncident bool) int {
	select {
	case <-s.config.Stopping:
		return 0
	default:
	}
	wanted := max(s.asked.read(s.turn), s.used.read(pollInterval), s.running)
	if hasIncident { // the circuit breaker begins calls without a fetch
		wanted = max(wanted, s.capacity)
	}
	return min(wanted, s.limit)
}
