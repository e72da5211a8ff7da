package breaker

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// In a quiet group, the first failures of an outage have a long backoff by the time that a circuit opens, and no
// wake-up ends that. So the breaker makes them due when their circuit is open. They are then deferred like the others.

// maxDistantRetries is enough for the failures that open a circuit.
const maxDistantRetries = 2 * circuits.Threshold

// distantRetry is an event with a long backoff that is not deferred.
type distantRetry struct {
	store.Place
	event circuits.Event
	dueAt time.Time
}

// noteDistantRetry remembers an event in place of the oldest. The caller holds the lock.
func (b *Breaker) noteDistantRetry(l *lease.Lease, dueAt time.Time) {
	if len(b.distant) == maxDistantRetries {
		b.distant = slices.Delete(b.distant, 0, 1)
	}
	b.distant = append(b.distant, distantRetry{l.Place(), describeEvent(l), dueAt})
}

// hurryRetry makes one such event due if its circuit is open. If that fails, the event waits for its own time.
func (b *Breaker) hurryRetry(ctx context.Context) {
	place, ok := b.takeDistantRetry()
	if !ok {
		return
	}
	ctx, end := b.config.Calls.WithTimeout(ctx, timing.MaxCallTime)
	defer end()
	ranges := map[int][]store.Range{place.Partition: store.ExtendRanges(nil, place.Sequence)}
	_, _ = b.config.Owner.Repair(ctx, store.RepairRequest{Action: store.RetryNow, Ranges: ranges})
	timing.TrySend(b.config.Events)
	timing.TrySend(b.config.Plans) // for the next one
}

func (b *Breaker) takeDistantRetry() (place store.Place, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	// Once an event is due, a handler may ask for a delay, which must not be cut short.
	b.distant = slices.DeleteFunc(b.distant, func(r distantRetry) bool { return r.dueAt.Sub(now) < longBackoff })
	for i, r := range b.distant {
		state, _ := b.circuits.Find(&r.event, now)
		if state == circuits.Open && b.config.Leases.Find(r.Place) == nil { // the store must have its failure first
			b.distant = slices.Delete(b.distant, i, i+1)
			return r.Place, true
		}
	}
	return store.Place{}, false
}
