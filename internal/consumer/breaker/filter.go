package breaker

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// This file separates healthy events from slow and failing ones after a fetch. Every lease must be passed to the
// handlers, queued in the bulkhead or released, because a forgotten lease would be renewed forever without its event
// being handled.

// recentFetches is what the last fetches revealed about the events in the store.
type recentFetches struct {
	extraEvents int // ChooseFetchSize adds this to the next fetch; it may be negative
	// hasHealthyWaiting is true if the store had as many healthy events as the handlers wanted. The bulkhead then gets
	// only its minimum share of the handlers.
	hasHealthyWaiting bool
	isCaughtUp        bool // the last fetch left no events in the store
}

// Filter returns the fetched batches that the handlers should get, with at most wanted events in all. The events of a
// batch must be handled in order, so the first event decides for the whole batch.
func (b *Breaker) Filter(ctx context.Context, batches [][]*lease.Lease, wanted int) [][]*lease.Lease {
	if b == nil {
		return batches
	}
	healthy, unwanted := b.queueProbes(batches)
	if b.HasIncident() { // a new process needs the backlog's size before its first failure
		b.pollIfDue(ctx)
	}
	queued := len(batches) - len(healthy)
	b.fetches.extraEvents = 2 * (queued - len(healthy))
	passed := healthy[:0]
	for _, batch := range healthy {
		n := min(len(batch), wanted)
		wanted -= n
		if n > 0 {
			passed = append(passed, batch[:n:n])
		}
		unwanted = append(unwanted, batch[n:]...)
	}
	// If slow or failing events took up part of a short result, we can't tell whether the store has more healthy
	// events, so keep the previous answer.
	if wanted == 0 || queued == 0 {
		b.fetches.hasHealthyWaiting = wanted == 0
	}
	b.config.Leases.ReleaseUnstarted(unwanted)
	return passed
}

// queueProbes queues the first event of each slow or failing batch in the bulkhead, and returns the other events of
// those batches as behind. Among the healthy batches, new events come before deferred ones.
func (b *Breaker) queueProbes(batches [][]*lease.Lease) (healthy [][]*lease.Lease, behind []*lease.Lease) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	healthy = batches[:0]
	var returned [][]*lease.Lease
	for _, batch := range batches {
		first := batch[0]
		if first.Token.WasWoken {
			b.noteWoken(now)
		}
		state, _ := b.findCircuit(first, now)
		switch {
		case state != circuits.Closed:
			b.noteTrouble(now)
			b.bulkhead.add(first)
			if state == circuits.Slow { // its delay would depend on whether there are peers
				b.backlog.keepPolling(now)
			}
			behind = append(behind, batch[1:]...)
		case first.Token.WasHeld:
			b.noteTrouble(now)
			b.backlog.keepPolling(now)
			returned = append(returned, batch)
		default:
			healthy = append(healthy, batch)
		}
	}
	return append(healthy, returned...), behind
}

// MustWait reports whether an event has become slow or failing since it passed Filter, in which case the caller should
// release it. Any goroutine may call it.
func (b *Breaker) MustWait(l *lease.Lease) bool {
	isSuspect := l.Token.Alone // a possible poison message, for which the whole process has stopped fetching
	if !b.HasIncident() || l.IsProbe() || isSuspect {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	state, _ := b.findCircuit(l, time.Now())
	return state != circuits.Closed
}

// ChooseFetchSize returns how many events to fetch. It asks for more than the handlers want if most of the last fetch
// was slow or failing. While no event is healthy, the size doubles with each fetch, so that the consumer soon gets past
// a failing backlog.
func (b *Breaker) ChooseFetchSize(wanted int, pace Pace) int {
	switch {
	case pace == OneInRound:
		return 1
	case b == nil:
		return wanted
	}
	enlarged := min(wanted+b.fetches.extraEvents, b.config.Leases.CountFree(), store.MaxBatch)
	return max(wanted, enlarged)
}
