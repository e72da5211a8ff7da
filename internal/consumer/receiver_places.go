package consumer

import (
	"sync"

	"github.com/rheo-go/rheo/internal/consumer/lease"
)

// A receiver has no workers that could hold its places (places.go). So each event takes one when a caller gets it, and
// gives it back in Run.Removed. The order of the locks is Receiver.mu, receivedEvents.mu, and that of the semaphore.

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
