package limiter

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/rates/ratestate"
	"github.com/rheo-go/rheo/internal/rates/semaphore"
	"github.com/rheo-go/rheo/internal/timing"
)

// This file keeps a consumer or receiver within its share of the group's MaxConcurrent. Package semaphore has
// the rule. The fetch loop says with Ask how many places it could use, and each call of a handler lies between
// Acquire and Release. None of them calls the store: a goroutine leases the places meanwhile (semaphore_lease.go).
//
// Calls are counted without a limit, too, because an operator may set one while they run.

// limitInterval is how often a run that fetches no events asks whether the limit has changed.
const limitInterval = 2 * time.Second

// SemaphoreConfig has all that a [Semaphore] knows of its consumer or receiver.
type SemaphoreConfig struct {
	// CountSlow returns how many slow calls and probes run, and whether the circuit breaker has an incident.
	CountSlow func() (running int, hasIncident bool)
	// CancelHandlers is called when the lease of the places is about to expire while handlers run.
	CancelHandlers func(context.Context)
	// Yields reports whether all calls of the run fail; see [semaphore.Demand].
	Yields func() bool

	Leases   *lease.Manager
	Calls    lease.Monitor
	Room     chan<- struct{} // receives a value when the fetch loop should call Ask again
	Events   chan<- struct{} // also does if the run gets more places, because it has left events in the store
	Stopping <-chan struct{} // closed when no handler will begin any more
}

// Semaphore has the places of one consumer or receiver. It is safe for concurrent use.
type Semaphore struct {
	config SemaphoreConfig
	id     string
	wake   chan struct{} // makes the goroutine update the lease at once

	mu          sync.Mutex
	startLeaser func() // starts that goroutine, once
	records     ratestate.Records
	limit       int       // 0 if there is none
	limitReadAt time.Time // when the call began that has reported it

	share     semaphore.Share
	stored    int       // the places in the store; more than those of the share while it gives some up
	validTill time.Time // when the share ends, unless it is renewed
	hasAnswer bool      // the store has said what the share is
	running   int
	waiters   []chan bool // the calls of Acquire that wait, the oldest first
	capacity  int         // the last argument of Ask
	demand    recentDemand
}

// NewSemaphore returns a semaphore without a limit. Call Start next.
func NewSemaphore(c *SemaphoreConfig) *Semaphore {
	const idLength = 10 // 50 bits
	return &Semaphore{
		config: *c, id: rand.Text()[:idLength], wake: make(chan struct{}, 1), startLeaser: func() {},
		demand: recentDemand{turn: minTurn},
	}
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
		l := &leaser{semaphore: s, expiry: time.NewTimer(0)}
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

func (s *Semaphore) setRecords(records ratestate.Records) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records = records
}

func (s *Semaphore) loadRecords() ratestate.Records {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.records
}

// Limit returns the group's MaxConcurrent, or 0.
func (s *Semaphore) Limit() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.limit
}

// SetLimit takes the group's MaxConcurrent from a call of the store that began at the given time.
func (s *Semaphore) SetLimit(limit int, callBegan time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if callBegan.Before(s.limitReadAt) {
		return
	}
	s.limitReadAt = callBegan
	if limit == s.limit {
		return
	}
	s.limit = limit
	s.lowerShare(max(limit-s.share.Others, 0), semaphore.CountForSlow(limit))
	s.startLeaser()
	timing.TrySend(s.wake)
	s.wakeFetchLoop()
}

func (s *Semaphore) wakeFetchLoop() {
	timing.TrySend(s.config.Room)
	timing.TrySend(s.config.Events)
}

// lacksShare reports whether the run could use places, and has none.
func (s *Semaphore) lacksShare() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.capacity > s.running && s.countPlaces() == 0
}

// isLimitStale reports whether the run has or wants places, and no call has lately reported the limit.
func (s *Semaphore) isLimitStale() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.limit > 0 && s.capacity > 0 && time.Since(s.limitReadAt) >= limitInterval
}

// Ask notes that the run could use so many places, and returns how many it has. Without a limit, it has them all.
func (s *Semaphore) Ask(capacity int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.capacity = capacity
	if s.limit == 0 {
		return capacity
	}
	if s.demand.noteAsk(capacity) {
		timing.TrySend(s.wake)
	}
	s.noteUse()
	return min(s.countPlaces(), capacity)
}

// Pin keeps one place from the requests of other processes for some seconds, and reports whether a place is free. A
// possible poison message needs that while it waits for the other work of its process to end.
func (s *Semaphore) Pin() (isFree bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.demand.notePin()
	return s.hasFreePlace()
}

// IsStarting reports whether the run has yet to learn if a place is free.
func (s *Semaphore) IsStarting() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.limit > 0 && !s.hasAnswer
}

// Share returns the places that the run may use. It returns false if the group has no limit.
func (s *Semaphore) Share() (semaphore.Share, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.share, s.limit > 0
}

// TryAcquire takes a place if one is free.
func (s *Semaphore) TryAcquire() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.takeFreePlace()
}

// Acquire waits for a place. It returns false at the deadline, and as soon as the run has no places at all.
func (s *Semaphore) Acquire(deadline time.Time) bool {
	answer := make(chan bool, 1)
	s.mu.Lock()
	s.waiters = append(s.waiters, answer)
	s.answerWaiters()
	s.mu.Unlock()

	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case hasPlace := <-answer:
		return hasPlace
	case <-timer.C:
	case <-s.config.Stopping:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.waiters, answer)
	if i < 0 { // it has got its answer just now
		return <-answer
	}
	s.waiters = slices.Delete(s.waiters, i, i+1)
	return false
}

// Release ends the use of a place.
func (s *Semaphore) Release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteUse()
	s.running--
	if s.limit == 0 {
		return
	}
	s.answerWaiters()
	if s.stored > max(s.share.Places, s.running) { // another process waits for this place
		timing.TrySend(s.wake)
	}
	timing.TrySend(s.config.Room)
}

// The leaser calls planUpdate before it writes the stored table of places, and adoptShare after it.

// planUpdate changes the table. If the share becomes smaller, that applies at once.
func (s *Semaphore) planUpdate(table *ratestate.Places, readTime time.Duration) (d semaphore.Demand, share semaphore.Share, isChanged bool) {
	slow, hasIncident := s.config.CountSlow() // before the lock, because the circuit breaker calls Share
	leaseTime := s.config.Leases.LeaseTime()
	hasEvents := s.config.Leases.Len() > 0

	s.mu.Lock()
	defer s.mu.Unlock()
	s.demand.adaptTurn(readTime)
	d = semaphore.Demand{
		ID: s.id, Limit: s.limit, Lease: leaseTime, Capacity: s.capacity, Wanted: s.countWanted(hasIncident),
		Used: s.running, KnowsSlow: hasIncident, Pinned: slow, Yields: s.config.Yields(),
	}
	if s.limit > 0 {
		d.Running = s.running
	}
	if hasEvents { // they may wait for their batch to fill up
		d.Used = max(d.Used, 1)
	}
	needsPlaceForSlow := hasIncident && s.share.ForSlow == 0
	s.demand.addTo(&d, needsPlaceForSlow, table.Now)

	share, isChanged = table.Update(&d, table.Now)
	s.lowerShare(share.Places, share.ForSlow)
	return d, share, isChanged
}

// adoptShare lets the handlers use a share that is stored. It returns false if the limit has changed meanwhile.
func (s *Semaphore) adoptShare(share semaphore.Share, stored, limit int, validTill time.Time, expiry *time.Timer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if limit != s.limit {
		return false
	}
	s.demand.noteStored(s.stored, stored)
	if !s.hasAnswer || share.Places > s.countPlaces() || share.ForSlow > s.share.ForSlow {
		s.wakeFetchLoop()
	}
	if stored > max(share.Places, s.running) { // a handler has returned during the write
		timing.TrySend(s.wake)
	}
	s.hasAnswer = true
	s.share = share
	s.stored = stored
	s.validTill = validTill
	expiry.Reset(time.Until(validTill))
	s.answerWaiters()
	return true
}

func (s *Semaphore) wantsPlaces() bool {
	_, hasIncident := s.config.CountSlow()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.countWanted(hasIncident) > 0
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

// The callers of the next methods hold the lock.

// countPlaces looks at the clock, because a process that was frozen may get here before the timer of the lease fires.
func (s *Semaphore) countPlaces() int {
	if time.Until(s.validTill) <= 0 {
		return 0
	}
	return s.share.Places
}

func (s *Semaphore) hasFreePlace() bool { return s.limit == 0 || s.running < s.countPlaces() }

func (s *Semaphore) takeFreePlace() bool {
	if !s.hasFreePlace() {
		return false
	}
	s.running++
	s.noteUse()
	return true
}

func (s *Semaphore) answerWaiters() {
	for len(s.waiters) > 0 && (s.hasFreePlace() || s.countPlaces() == 0) {
		s.waiters[0] <- s.takeFreePlace()
		s.waiters = s.waiters[1:]
	}
}

func (s *Semaphore) lowerShare(most, mostForSlow int) {
	s.share.Places = min(s.share.Places, most)
	s.share.ForSlow = min(s.share.ForSlow, mostForSlow, most)
	s.answerWaiters()
}

// noteUse notes how many places are in use, and whether the run could use more than it has.
func (s *Semaphore) noteUse() {
	if s.limit == 0 {
		return
	}
	s.demand.noteRunning(s.running)
	if s.running < s.share.Places || s.share.Places >= s.capacity {
		return
	}
	if s.demand.noteShortage() {
		timing.TrySend(s.wake)
	}
}

// countWanted returns how many places the run has a use for.
func (s *Semaphore) countWanted(hasIncident bool) int {
	select {
	case <-s.config.Stopping:
		return 0
	default:
	}
	wanted := max(s.demand.readPeak(), s.running)
	if hasIncident { // the circuit breaker begins calls without a fetch
		wanted = max(wanted, s.capacity)
	}
	return min(wanted, s.limit)
}
