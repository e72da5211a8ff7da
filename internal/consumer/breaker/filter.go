package breaker

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// This file stands between a fetch and the handlers. Each fetched lease must be passed on, queued for the bulkhead or
// released. A forgotten lease would be renewed forever, and its event never handled.

// recentFetches has what the last fetches say about the events in the store. It belongs to the fetch loop.
type recentFetches struct {
	extraEvents int // see ChooseFetchSize
	// The store has had as many healthy events as the handlers wanted. The bulkhead then gets only its least share.
	hasHealthyWaiting bool
}

// Filter takes the batches of a fetch, and returns those for the handlers, with up to wanted events. The events of a
// batch must be handled in order, so the first one decides for all.
func (b *Breaker) Filter(ctx context.Context, batches [][]*lease.Lease, wanted int) [][]*lease.Lease {
	if b == nil {
		return batches
	}
	healthy, unwanted := b.queueProbes(batches)
	if b.HasIncident() { // a process that has just started must know of an outage before a deferred event fails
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
	if wanted == 0 || queued == 0 { // otherwise healthy events may wait behind the queued ones
		b.fetches.hasHealthyWaiting = wanted == 0
	}
	b.config.Leases.ReleaseUnstarted(unwanted)
	return passed
}

// queueProbes queues the first event of each slow or failing batch, and returns the events behind it. Of the healthy
// batches, those that were never deferred come first.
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

// MustWait reports whether an event has become slow or failing since it has passed Filter. Release the event then. Any
// goroutine may call it.
func (b *Breaker) MustWait(l *lease.Lease) bool {
	isSuspect := l.Token.Alone // it may be a poison message, and its whole process has stopped to handle it
	if !b.HasIncident() || l.IsProbe() || isSuspect {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	state, _ := b.findCircuit(l, time.Now())
	return state != circuits.Closed
}

// ChooseFetchSize returns how many events to fetch if the handlers want so many. It asks for more if it expects to defer
// most. If it defers all, the size doubles with each fetch, so the consumer soon gets past a failing backlog.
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
