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

// In a quiet group, the first events to fail in an outage already have a long backoff by the time a circuit opens. A
// recovery redelivers only the events that the breaker has deferred, so these would be left waiting. The breaker
// therefore remembers such "distant" retries and makes them due once their circuit is open, so that they get deferred
// too.

// maxDistantRetries is enough to cover the failures that open a circuit.
const maxDistantRetries = 2 * circuits.Threshold

type distantRetry struct {
	store.Place
	event circuits.Event
	dueAt time.Time
}

// noteDistantRetry must be called with the lock held.
func (b *Breaker) noteDistantRetry(l *lease.Lease, dueAt time.Time) {
	if len(b.distant) == maxDistantRetries {
		b.distant = slices.Delete(b.distant, 0, 1)
	}
	b.distant = append(b.distant, distantRetry{l.Place(), b.describeEvent(l), dueAt})
}

// hurryRetry makes one distant retry due if its circuit is open. If the store fails, the event waits out its backoff.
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
	timing.TrySend(b.config.Plans) // there may be more distant retries
}

func (b *Breaker) takeDistantRetry() (place store.Place, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	// Forget retries that are nearly due, because their next attempt may ask for a delay that we must not cut short.
	b.distant = slices.DeleteFunc(b.distant, func(r distantRetry) bool { return r.dueAt.Sub(now) < longBackoff })
	for i, r := range b.distant {
		state, _ := b.circuits.Find(&r.event, now)
		// Wait until the lease has ended, because the store must have recorded the failure first.
		if state == circuits.Open && b.config.Leases.Find(r.Place) == nil {
			b.distant = slices.Delete(b.distant, i, i+1)
			return r.Place, true
		}
	}
	return store.Place{}, false
}
