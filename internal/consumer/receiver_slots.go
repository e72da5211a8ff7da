package consumer

import (
	"sync"

	"github.com/rheo-go/rheo/internal/consumer/lease"
)

// A receiver has no workers to hold its concurrency slots, so each event takes a slot when a caller gets it, and frees
// it in Run.Removed. The lock order is Receiver.mu, receivedEvents.mu, then the semaphore's.

// receivedEvents is the set of leases that hold a slot.
type receivedEvents struct {
	mu     sync.Mutex
	leases map[*lease.Lease]bool
}

func (r *Run) countReceived() int {
	r.received.mu.Lock()
	defer r.received.mu.Unlock()
	return len(r.received.leases)
}

// acquireSlots takes slots for the leases in order, and returns how many it got through.
func (r *Run) acquireSlots(leases []*lease.Lease) int {
	r.received.mu.Lock()
	defer r.received.mu.Unlock()
	for i, l := range leases {
		if l.IsDecided() { // no caller will get it, and releaseSlots may already have run for it
			continue
		}
		if !r.slots.TryAcquire() {
			return i
		}
		r.received.leases[l] = true
	}
	return len(leases)
}

// releaseSlots frees the slots of leases that have ended.
func (r *Run) releaseSlots(leases []*lease.Lease) {
	if r.IsConsumer { // a handler keeps its slot until it returns
		return
	}
	r.received.mu.Lock()
	defer r.received.mu.Unlock()
	for _, l := range leases {
		if r.received.leases[l] {
			delete(r.received.leases, l)
			r.slots.Release()
		}
	}
}
