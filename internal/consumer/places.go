package consumer

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/lease"
	"github.com/rheo-go/rheo/internal/limiter"
	"github.com/rheo-go/rheo/store"
)

// Under the group's MaxConcurrent, each call of a handler needs a place (package places), and so does each event of a
// receiver. This file connects a run with the semaphore that has its places. The run fetches only for those, so a
// process without a place leaves all events to the others.

func (r *Run) newSemaphore() *limiter.Semaphore {
	return limiter.NewSemaphore(&limiter.SemaphoreConfig{
		CountSlow: r.countSlow, CancelHandlers: r.cancelHandlers,
		Leases: r.leases, Calls: r.calls.newStoreCalls("store.swap_limits", placeCall),
		Room: r.wakeups.room, Events: r.wakeups.events, Stopping: r.stopping,
	})
}

func (r *Run) countSlow() (running int, isKnown bool) {
	return r.breaker.CountSlow(), r.breaker.HasIncident()
}

// errPlaceLost is why the contexts of handlers are cancelled if the run cannot renew its places.
var errPlaceLost = fmt.Errorf("%w: the process could not renew its share of the group's MaxConcurrent", errkind.ErrStaleLease)

// cancelHandlers gives back all events that have no outcome yet. That costs them no attempt.
func (r *Run) cancelHandlers(ctx context.Context) {
	leases := r.leases.List()
	r.leases.ReleaseUnstarted(leases)
	var taken []lease.Settlement
	for _, l := range leases {
		if l.TakeAway(errPlaceLost) {
			l.BlockLater()
			taken = append(taken, lease.Settlement{Lease: l, Decision: lease.Decision{Outcome: store.Release}})
		}
	}
	r.leases.Submit(taken...)
	if len(taken) > 0 {
		r.report.logger.WarnContext(ctx, "cannot renew this process's share of MaxConcurrent, so its handlers are canceled; "+
			"their events come again", "events", len(taken))
	}
}

// acquirePlace gets the place for the worker's next call, and waits for it as long as the event's permit lasts. If the
// worker still has the place of its last call, others that wait go first.
func (w *worker) acquirePlace(l *lease.Lease) bool {
	r := w.run
	w.releasePlace()
	hasPlace := r.places.TryAcquire()
	if !hasPlace && l.Permit != nil && l.IsQueued() {
		r.demand.addWorking(-1) // the wait is no handler time
		hasPlace = r.places.Acquire(l.Permit.Ends)
		r.demand.addWorking(1)
	}
	w.hasPlace.Store(hasPlace)
	return hasPlace
}

// releasePlace does nothing if the worker has none. Any goroutine may call it.
func (w *worker) releasePlace() {
	if w.hasPlace.Swap(false) {
		w.run.places.Release()
	}
}

// countWantedFor replaces countWanted under MaxConcurrent. No other process can use a place during a fetch, so each
// place gets the calls that it will begin within the time, besides the one that it runs.
func (d *demand) countWantedFor(places int, within time.Duration) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	needed := min(places*d.perCall, d.maxInFlight)
	prefetch := 0
	perEvent, isKnown := d.speed.measurePerEvent()
	isFresh := isKnown && !d.isStale()
	if isFresh {
		perCall := max(perEvent*time.Duration(d.perCall), time.Microsecond)
		calls := int(min(time.Duration(places)*within/perCall, store.MaxBatch))
		prefetch = min(calls*d.perCall, d.maxInFlight-needed)
	}
	lowWater := needed + prefetch - max(prefetch/2, 1) + 1
	d.lowWater.Store(int64(lowWater)) // before assigned is read, as in countWanted
	assigned := int(d.assigned.Load())
	if assigned >= lowWater {
		return 0
	}
	d.wasFresh = isFresh
	return needed + prefetch - assigned
}

// receivedEvents has the events that callers of Receive have got. Each has a place until its lease ends.
type receivedEvents struct {
	mu     sync.Mutex
	leases map[*lease.Lease]bool
}

func (r *Run) countReceived() int {
	r.received.mu.Lock()
	defer r.received.mu.Unlock()
	return len(r.received.leases)
}

// acquirePlaces returns how many of the first events have got a place.
func (r *Run) acquirePlaces(leases []*lease.Lease) int {
	r.received.mu.Lock()
	defer r.received.mu.Unlock()
	for i, l := range leases {
		if l.IsDecided() { // no caller will get it, and releasePlaces may have been called for it already
			continue
		}
		if !r.places.TryAcquire() {
			return i
		}
		r.received.leases[l] = true
	}
	return len(leases)
}

// releasePlaces takes leases that have ended.
func (r *Run) releasePlaces(leases []*lease.Lease) {
	if r.IsConsumer { // a handler keeps its place until it returns
		return
	}
	r.received.mu.Lock()
	defer r.received.mu.Unlock()
	for _, l := range leases {
		if r.received.leases[l] {
			delete(r.received.leases, l)
			r.places.Release()
		}
	}
}
