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

// This file keeps a consumer or receiver within its share of the group's MaxConcurrent; the algorithm is in package
// semaphore. The fetch loop calls Ask to say how many concurrency slots it could use, and every handler call runs
// between Acquire and Release. None of these calls the store, because a background goroutine leases the slots
// (semaphore_lease.go).
//
// Calls are counted even without a limit, because an operator may set one while they are running.

// limitInterval is how often a consumer that isn't fetching checks whether the limit has changed.
const limitInterval = 2 * time.Second

// SemaphoreConfig connects a [Semaphore] to its consumer or receiver.
type SemaphoreConfig struct {
	// CountSlow returns how many slow calls and probes are running, and whether the circuit breaker has an incident.
	CountSlow func() (running int, hasIncident bool)
	// HasFailures reports whether that incident includes failing calls.
	HasFailures func() bool
	// CancelHandlers is called when the slots' lease is about to expire while handlers are running.
	CancelHandlers func(context.Context)
	// Yields reports whether all handler calls are failing; see [semaphore.Demand].
	Yields func() bool

	Leases   *lease.Manager
	Calls    lease.Monitor
	Room     chan<- struct{} // signalled when the fetch loop should call Ask again
	Events   chan<- struct{} // signalled when we get more slots, since events may be waiting
	Stopping <-chan struct{} // closed once no more handlers will start
}

// Semaphore holds the concurrency slots of one consumer or receiver. It is safe for concurrent use.
type Semaphore struct {
	config SemaphoreConfig
	id     string
	wake   chan struct{} // makes the leaser update the lease immediately

	mu          sync.Mutex
	startLeaser func() // idempotent
	records     ratestate.Records
	limit       int       // 0 means unlimited
	limitReadAt time.Time // start of the store call that reported limit

	share     semaphore.Share
	stored    int       // our slots in the store; exceeds share while we give some up
	validTill time.Time // when share expires unless renewed
	hasAnswer bool      // share has been read from the store
	running   int
	waiters   []chan bool // blocked Acquire calls, oldest first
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

// Start lets the semaphore lease slots. Call stop after the last handler has returned; it gives the slots back unless
// its context is cancelled first. Slots that are still in use are left to expire.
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

// SetLimit records the MaxConcurrent that a store call reported, unless a later call has already done so.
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

// lacksShare reports whether the consumer could use slots but has none.
func (s *Semaphore) lacksShare() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.capacity > s.running && s.countSlots() == 0
}

// isLimitStale reports whether the consumer could use slots, but no recent store call has confirmed the limit.
func (s *Semaphore) isLimitStale() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.limit > 0 && s.capacity > 0 && time.Since(s.limitReadAt) >= limitInterval
}

// Ask records that the consumer could use capacity slots, and returns how many of them it has: all, without a limit.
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
	return min(s.countSlots(), capacity)
}

// Pin protects one slot from other processes' requests for a few seconds, and reports whether a slot is free. A
// suspected poison message needs this while it waits for the process's other handlers to finish.
func (s *Semaphore) Pin() (isFree bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.demand.notePin()
	return s.hasFreeSlot()
}

// IsStarting reports whether the consumer has yet to learn whether a slot is free.
func (s *Semaphore) IsStarting() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.limit > 0 && !s.hasAnswer
}

// Share returns the slots that the consumer may use, or false if the group has no limit.
func (s *Semaphore) Share() (semaphore.Share, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.share, s.limit > 0
}

// TryAcquire takes a slot if one is free.
func (s *Semaphore) TryAcquire() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.takeFreeSlot()
}

// Acquire waits for a slot. It returns false at the deadline, at shutdown, or if the consumer has no slots at all.
func (s *Semaphore) Acquire(deadline time.Time) bool {
	answer := make(chan bool, 1)
	s.mu.Lock()
	s.waiters = append(s.waiters, answer)
	s.answerWaiters()
	s.mu.Unlock()

	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case hasSlot := <-answer:
		return hasSlot
	case <-timer.C:
	case <-s.config.Stopping:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.waiters, answer)
	if i < 0 { // answered while we were waiting for the lock
		return <-answer
	}
	s.waiters = slices.Delete(s.waiters, i, i+1)
	return false
}

// Release frees a slot.
func (s *Semaphore) Release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noteUse()
	s.running--
	if s.limit == 0 {
		return
	}
	s.answerWaiters()
	if s.stored > max(s.share.Places, s.running) { // another process is waiting for this slot
		timing.TrySend(s.wake)
	}
	timing.TrySend(s.config.Room)
}

// The leaser calls planUpdate before writing the slot table to the store, and adoptShare afterwards.

// planUpdate applies our current demand to the table. A smaller share takes effect immediately, before the write.
func (s *Semaphore) planUpdate(table *ratestate.Places, readTime time.Duration) (d semaphore.Demand, share semaphore.Share, isChanged bool) {
	// Call this before locking, because the circuit breaker calls Share.
	slow, hasIncident := s.config.CountSlow()
	hasFailures := s.config.HasFailures()
	leaseTime := s.config.Leases.LeaseTime()
	hasEvents := s.config.Leases.Len() > 0

	s.mu.Lock()
	defer s.mu.Unlock()
	s.demand.adaptTurn(readTime)
	d = semaphore.Demand{
		ID: s.id, Limit: s.limit, Lease: leaseTime, Capacity: s.capacity, Wanted: s.countWanted(hasIncident),
		Used: s.running, KnowsSlow: hasIncident, KnowsFailing: hasFailures, Pinned: slow, Yields: s.config.Yields(),
	}
	if s.limit > 0 {
		d.Running = s.running
	}
	if hasEvents { // they may be waiting for a batch to fill up
		d.Used = max(d.Used, 1)
	}
	needsSlotForSlow := hasIncident && s.share.ForSlow == 0
	s.demand.addTo(&d, needsSlotForSlow, table.Now)

	share, isChanged = table.Update(&d, table.Now)
	s.lowerShare(share.Places, share.ForSlow)
	return d, share, isChanged
}

// adoptShare lets handlers use a share once it is stored. It returns false if the limit has changed in the meantime.
func (s *Semaphore) adoptShare(share semaphore.Share, stored, limit int, validTill time.Time, expiry *time.Timer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if limit != s.limit {
		return false
	}
	s.demand.noteStored(s.stored, stored)
	if !s.hasAnswer || share.Places > s.countSlots() || share.ForSlow > s.share.ForSlow {
		s.wakeFetchLoop()
	}
	if stored > max(share.Places, s.running) { // a handler returned during the write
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

func (s *Semaphore) wantsSlots() bool {
	_, hasIncident := s.config.CountSlow()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.countWanted(hasIncident) > 0
}

// dropExpired gives up the share if its lease has expired, and reports whether handlers are still using it.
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

// The following methods require s.mu.

// countSlots checks the clock, because a process that was frozen may get here before the expiry timer fires.
func (s *Semaphore) countSlots() int {
	if time.Until(s.validTill) <= 0 {
		return 0
	}
	return s.share.Places
}

func (s *Semaphore) hasFreeSlot() bool { return s.limit == 0 || s.running < s.countSlots() }

func (s *Semaphore) takeFreeSlot() bool {
	if !s.hasFreeSlot() {
		return false
	}
	s.running++
	s.noteUse()
	return true
}

func (s *Semaphore) answerWaiters() {
	for len(s.waiters) > 0 && (s.hasFreeSlot() || s.countSlots() == 0) {
		s.waiters[0] <- s.takeFreeSlot()
		s.waiters = s.waiters[1:]
	}
}

func (s *Semaphore) lowerShare(most, mostForSlow int) {
	s.share.Places = min(s.share.Places, most)
	s.share.ForSlow = min(s.share.ForSlow, mostForSlow, most)
	s.answerWaiters()
}

// noteUse records how many slots are in use, and whether the consumer could use more than it has.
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

func (s *Semaphore) countWanted(hasIncident bool) int {
	select {
	case <-s.config.Stopping:
		return 0
	default:
	}
	wanted := max(s.demand.readPeak(), s.running)
	if hasIncident { // the circuit breaker starts calls without a fetch
		wanted = max(wanted, s.capacity)
	}
	return min(wanted, s.limit)
}
