package consumer

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/consumer/limiter"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/store"
)

// Under the group's MaxConcurrent, each call of a handler needs a place (package semaphore), and so does each event of a
// receiver. This file connects a run with the semaphore that has its places. The run fetches only for those, so a
// process without a place leaves all events to the others. workers.go and receiver_places.go use the places.

func (r *Run) newSemaphore() *limiter.Semaphore {
	return limiter.NewSemaphore(&limiter.SemaphoreConfig{
		CountSlow: r.countSlow, CancelHandlers: r.cancelHandlers, Yields: r.failures.isFailing,
		Leases: r.leases, Calls: r.calls.newStoreCalls("store.swap_limits", placeCall),
		Room: r.wakeups.room, Events: r.wakeups.events, Stopping: r.stopping,
	})
}

func (r *Run) countSlow() (running int, hasIncident bool) {
	return r.breaker.CountSlow(), r.breaker.HasIncident()
}

// errPlaceLost is why the contexts of handlers are cancelled if the run cannot renew its places.
var errPlaceLost = fmt.Errorf("%w: the process could not renew its share of the group's MaxConcurrent", errkind.ErrStaleLease)

// cancelHandlers gives back all events that have no outcome yet. That costs them no attempt. It bypasses submit, so
// the circuit breaker and a drain see no result.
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
			"their events will be redelivered", "events", len(taken))
	}
}
