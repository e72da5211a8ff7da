package consumer

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/reasons"
	"github.com/rheo-go/rheo/internal/timing"
)

// A job queue runs one consumer for each priority class, and they share Concurrency through a priority semaphore. A worker
// goroutine needs one of its permits to call the handler, and waits for it before the event has started, so the wait
// counts towards no timeout and no circuit. The pool keeps three promises (TestPoolWithRandomSteps):
//
//   - At most Concurrency permits are in use.
//   - No permit is free while a worker is waiting for one.
//   - A permit goes to the most urgent class that is waiting, and within a class to the worker that came first.
//
// Long jobs need two more rules, because nothing is prefetched for them. A class fetches only for the permits that it can
// expect, so that it doesn't keep jobs from idle processes. And when a permit becomes free, a class lets the more urgent
// ones that were waiting for room fetch first.
//
// A job gives up its permit before its success is saved, which is why a consumer in a pool has twice as many workers,
// unless its Concurrency is 1.

// Pool is the semaphore of one queue. It is safe for concurrent use.
type Pool struct {
	// All classes measure their speed together, and speed.working is the number of permits in use. The lock also guards
	// the classes.
	sharedSpeed
	classes []*Class // the most urgent first
}

// Class is one consumer's part of a [Pool]. A run outside a pool has a nil Class, on which the methods that check for
// that do nothing.
type Class struct {
	pool       *Pool
	moreUrgent []*Class

	permits   int // Concurrency
	holders   map[*worker]bool
	waiters   []*worker
	room      chan<- struct{} // wakes the fetch loop
	lacksRoom bool            // the fetch loop is waiting for the pool

	// A class goes first while its fetch loop is waiting for room, and afterwards until it waits for anything else.
	goesFirst bool
	expiry    *time.Timer // keeps a fetch that hangs from idling the pool; nil unless the class is fetching first

	// A class also goes first while fetched events are on their way to request, unless MaxConcurrent is holding them up.
	dispatched   int // elements of the consumer's queue
	hasSlotLimit bool
}

// maxHeadStart is how long the other classes wait for a fetch of one that goes first.
const maxHeadStart = time.Second

// AddClass returns a class that is less urgent than those before it. Add all classes before the first run.
func (p *Pool) AddClass() *Class {
	c := &Class{pool: p, moreUrgent: slices.Clone(p.classes), holders: make(map[*worker]bool)}
	p.classes = append(p.classes, c)
	return c
}

// ExpectRun lets the class make its first fetch before the less urgent ones. Call it before their runs start.
func (c *Class) ExpectRun() {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	c.goesFirst = true
	c.beginFetch()
}

// join must be followed by leave, which also frees the permits of handlers that the run has abandoned.
func (c *Class) join(permits int, room chan<- struct{}) (leave func()) {
	if c == nil {
		return func() {}
	}
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	c.permits = permits
	c.room = room
	return func() {
		c.pool.mu.Lock()
		defer c.pool.mu.Unlock()
		for w := range c.holders {
			c.takeBack(w)
		}
		c.dispatched = 0
		c.stopGoingFirst()
		c.pool.grant()
	}
}

func (c *Class) noteDispatch(batches int, hasSlotLimit bool) {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	c.dispatched += batches
	c.hasSlotLimit = hasSlotLimit
}

// noteUnrequested is for a worker that has taken events from the queue without requesting a permit for them.
func (c *Class) noteUnrequested() {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	c.dispatched = max(c.dispatched-1, 0)
	c.pool.wakeFetchLoops()
}

// request queues the worker for a permit, and reports whether it has got one. Otherwise it will get one with a signal on
// w.granted. It gives up the worker's previous permit only once it is queued, so that a less urgent class can't get that.
func (c *Class) request(w *worker) (isGranted bool) {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	if w.mustRequest {
		w.mustRequest = false
		c.dispatched = max(c.dispatched-1, 0)
	}
	c.waiters = append(c.waiters, w)
	c.takeBack(w)
	c.pool.grant()
	return takeSignal(w.granted)
}

// withdraw ends a request, and reports whether the worker has got its permit after all.
func (c *Class) withdraw(w *worker) (isGranted bool) {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	c.waiters = slices.DeleteFunc(c.waiters, func(other *worker) bool { return other == w })
	c.pool.wakeFetchLoops()
	return takeSignal(w.granted)
}

func takeSignal(signal <-chan struct{}) bool {
	select {
	case <-signal:
		return true
	default:
		return false
	}
}

// release frees the worker's permit, if it has one. Any goroutine may call it.
func (c *Class) release(w *worker) {
	if c == nil {
		return
	}
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	c.takeBack(w)
	c.pool.grant()
}

// limitFetch lowers a fetch to what the other classes leave of the pool's capacity, which is its permits and their
// prefetch. Assigned is the number of the class's own events.
func (c *Class) limitFetch(size reasons.Size, capacity, assigned int) reasons.Size {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	taken := c.pool.speed.working - len(c.holders)
	for _, other := range c.moreUrgent {
		taken += len(other.waiters)
	}
	for _, other := range c.pool.classes[len(c.moreUrgent)+1:] { // our events can take the turns of theirs
		taken -= len(other.waiters)
	}
	switch {
	case c.mustYield():
		size = size.AtMost(0, reasons.PoolBusy)
	case taken > 0:
		size = size.AtMost(max(capacity-taken-assigned, 0), reasons.PoolBusy)
	}
	c.lacksRoom = size.Events == 0 && size.Reason == reasons.PoolBusy
	return size
}

// isDisplaced reports whether the jobs of other classes are keeping this one from getting more permits.
func (c *Class) isDisplaced() bool {
	if c == nil {
		return false
	}
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	inUse := c.pool.speed.working
	return inUse > len(c.holders) && (inUse >= c.permits || c.mustYield())
}

// noteWait must be followed by noteWakeUp.
func (c *Class) noteWait(reason reasons.Reason) {
	if c == nil || reason == reasons.Contention { // that pause is part of a fetch
		return
	}
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	if reason != reasons.HandlersBusy && reason != reasons.PoolBusy {
		c.stopGoingFirst()
		return
	}
	c.goesFirst = true
	c.endFetch()
}

func (c *Class) noteWakeUp() {
	if c == nil {
		return
	}
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	if c.goesFirst && c.expiry == nil {
		c.beginFetch()
	}
}

// The following methods require the pool's lock.

func (c *Class) beginFetch() {
	c.endFetch()
	var expiry *time.Timer
	expiry = time.AfterFunc(maxHeadStart, func() {
		c.pool.mu.Lock()
		defer c.pool.mu.Unlock()
		if c.expiry == expiry { // otherwise it was stopped too late
			c.stopGoingFirst()
		}
	})
	c.expiry = expiry
}

func (c *Class) endFetch() {
	if c.expiry != nil {
		c.expiry.Stop()
	}
	c.expiry = nil
}

func (c *Class) stopGoingFirst() {
	c.goesFirst = false
	c.endFetch()
	c.pool.wakeFetchLoops()
}

func (c *Class) mustYield() bool {
	return slices.ContainsFunc(c.moreUrgent, func(other *Class) bool { return other.goesFirst || other.dispatched > 0 && !other.hasSlotLimit })
}

func (c *Class) takeBack(w *worker) {
	if c.holders[w] {
		delete(c.holders, w)
		c.pool.speed.addWorking(-1)
	}
}

func (p *Pool) grant() {
	for _, c := range p.classes {
		for len(c.waiters) > 0 && p.speed.working < c.permits {
			w := c.waiters[0]
			c.waiters = c.waiters[1:]
			c.holders[w] = true
			p.speed.addWorking(1)
			w.granted <- struct{}{}
		}
	}
	p.wakeFetchLoops()
}

func (p *Pool) wakeFetchLoops() {
	for _, c := range p.classes {
		if c.lacksRoom && !c.mustYield() {
			c.lacksRoom = false
			timing.TrySend(c.room)
		}
	}
}
