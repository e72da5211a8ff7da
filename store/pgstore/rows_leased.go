package pgstore

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file turns the events that a fetch has leased into deliveries. They arrive ordered by partition and sequence.
//
// The server leases events before it knows their size. Those beyond the request's byte limit, the surplus, arrive
// without their content, and the fetch releases them.

// leasedEvents collects the rows of the SQL function fetched_events.
type leasedEvents struct {
	maxBytes int // see [store.FetchRequest].MaxBytes; 0 means no limit

	events      []leasedEvent
	withinLimit int // events[:withinLimit] are delivered, and the rest are the surplus
	bytes       int // total size of events[:withinLimit]
}

type leasedEvent struct {
	event rheo.Event
	state leaseState
}

// leaseState holds a lease's columns. isHeld means that a circuit breaker had deferred the event, and isWoken that this
// delay was cut short.
type leaseState struct {
	attempts        int
	reason          string
	expires         int64
	isHeld, isWoken bool
}

// add collects an event. For a surplus event it keeps only the position, which is enough to release it.
func (l *leasedEvents) add(e *rheo.Event, state *leaseState) {
	isFull := l.maxBytes > 0 && l.bytes >= l.maxBytes
	if isFull || e.Payload == nil {
		l.events = append(l.events, leasedEvent{rheo.Event{Partition: e.Partition, Sequence: e.Sequence}, *state})
		return
	}
	l.events = append(l.events, leasedEvent{*e, *state})
	l.bytes += storequery.EventBytes(e)
	l.withinLimit++
}

func (l *leasedEvents) hasSurplus() bool { return l.withinLimit < len(l.events) }

// listDeliveries returns a delivery for each event in order, including the surplus. There must be at least one event.
func (l *leasedEvents) listDeliveries(plan *storeparts.Fetch, r *store.FetchRequest) []*rheo.Delivery {
	// plan computes each expiry as the fetch's time plus the lease duration, so work backwards from the server's
	// expiry, which is the same for all leases.
	expires := time.UnixMicro(l.events[0].state.expires)
	plan.SetNow(expires.Add(-r.LeaseDuration.Truncate(time.Microsecond)))

	deliveries := make([]*rheo.Delivery, 0, len(l.events))
	loaded := 0
	loadNext := func(_ int64, e *rheo.Event) { // the plan asks for the events in order
		*e = l.events[loaded].event
		loaded++
	}
	var spans []ledger.Span // for the current partition
	for i := range l.events {
		e := &l.events[i]
		if len(spans) > 0 && e.follows(&l.events[i-1]) {
			spans[len(spans)-1].To++
		} else {
			spans = append(spans, e.newSpan(r.Alone))
		}
		endsPartition := i == len(l.events)-1 || l.events[i+1].event.Partition != e.event.Partition
		if endsPartition {
			deliveries = plan.Deliveries(deliveries, e.event.Partition, spans, loadNext)
			spans = spans[:0]
		}
	}
	return deliveries
}

// follows reports whether e can extend the span of the previous event in its partition. A span is a range of
// consecutive events with the same lease state.
func (e *leasedEvent) follows(before *leasedEvent) bool {
	return e.event.Sequence == before.event.Sequence+1 && e.state == before.state
}

// newSpan starts a span with e. isAlone means that the fetch asked for a possible poison message, to handle it in
// isolation.
func (e *leasedEvent) newSpan(isAlone bool) ledger.Span {
	return ledger.Span{
		From: e.event.Sequence, To: e.event.Sequence, Attempt: e.state.attempts + 1, Reason: e.state.reason,
		Alone: isAlone, WasHeld: e.state.isHeld, WasWoken: e.state.isWoken,
	}
}

// releaseSurplus releases the events beyond the byte limit. If that fails, the next fetch tries again.
func (g *group) releaseSurplus(ctx context.Context, surplus []*rheo.Delivery) {
	releases := make([]store.Settlement, len(surplus))
	for i, d := range surplus {
		releases[i] = store.Settlement{Lease: d.Lease, Outcome: store.Release}
	}
	if len(releases) == 0 {
		return
	}
	if _, err := g.settle(ctx, releases); err != nil {
		g.unreturned.AddUnsettled(releases)
	}
}

// noteUnreturned arranges for the next fetch to release this fetch's leases, except those on the returned events.
func (g *group) noteUnreturned(plan *storeparts.Fetch, returned []leasedEvent) {
	isReturned := make(map[leaseKey]bool, len(returned))
	for i := range returned {
		e := &returned[i].event
		isReturned[leaseKey{Partition: e.Partition, Sequence: e.Sequence}] = true
	}
	g.unreturned.Add(func(ctx context.Context) (leases []store.Lease, _ error) {
		var partition int
		var sequence int64
		addLease := func() error { //nolint:unparam // pgx.ForEachRow needs this signature
			if isReturned[leaseKey{Partition: partition, Sequence: sequence}] {
				return nil
			}
			d := plan.Deliveries(nil, partition, []ledger.Span{{From: sequence, To: sequence}}, func(int64, *rheo.Event) {})
			leases = append(leases, d[0].Lease)
			return nil
		}
		err := g.pool.roundTrip(ctx, reading, func(batch *pgx.Batch) {
			g.queueSettings(batch, txSettings{})
			batch.Queue(g.sql("rows/leases_of_fetch"), g.id, int64(plan.Claim())).Query(func(rows pgx.Rows) error {
				_, err := pgx.ForEachRow(rows, []any{&partition, &sequence}, addLease)
				return err
			})
		})
		return leases, err
	})
}
