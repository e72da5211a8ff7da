package rheo

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// This file makes one fetch, after the loop in runtime_loop.go has decided that it is time. It turns the deliveries
// into leases that the run holds, and divides them into batches for the workers.
//
// For example, with OrderingKey the events alice-1, bob-1 and alice-2 become two batches: alice-1 with alice-2, and
// bob-1. One worker handles a batch from its beginning to its end.

// leaseEvents fetches events and adds their leases to those that the run holds. The events of each batch must be handled in order.
// If alone is true, it asks for one suspect.
func (r *run) leaseEvents(ctx context.Context, limit int, alone bool) ([][]*heldLease, store.FetchReport, error) {
	if !r.isolation.beginFetch() { // another run has just begun to isolate suspects
		trySend(r.wakeups.events)
		return nil, store.FetchReport{}, nil
	}
	defer r.isolation.endFetch()
	deliveries, report, err := r.fetchDeliveries(ctx, limit, alone)
	r.health.set(fetchCall, err)
	if err != nil {
		return nil, report, err
	}
	r.hasWorked.Store(true)
	r.fetches.recordSuccess(ctx)
	_, isPolled := wrapped.As[store.DueFinder](r.client.ownStore)
	if len(deliveries) > 0 || !isPolled { // an empty fetch must not clear an error of the client's poll from Health
		r.recordLook(ctx, nil)
	}
	if len(deliveries) == 0 {
		return nil, report, nil
	}
	isReordered := r.followOrdering(Ordering(report.Ordering))
	batches := r.holdDeliveries(ctx, deliveries)
	if isReordered { // the run has asked for as many events as suited the old ordering
		r.settler.releaseUnstarted(slices.Concat(batches...))
		return nil, report, nil
	}
	return batches, report, nil
}

// followOrdering makes the run use the ordering by which the store has leased events, and reports whether that is a change.
func (r *run) followOrdering(ordering Ordering) bool {
	config := *r.config.Load()
	if ordering == "" || ordering == config.Ordering {
		return false
	}
	config.Ordering = ordering
	r.config.Store(&config)
	return true
}

func (r *run) fetchDeliveries(ctx context.Context, limit int, alone bool) ([]*Delivery, store.FetchReport, error) {
	ctx, end := r.fetches.limitTime(ctx, maxCallTime)
	defer end()
	where, err := r.config.Load().Filter.parse()
	if err != nil {
		return nil, store.FetchReport{}, err
	}
	held := r.leases.len()
	var maxBytes int
	if r.isConsumer { // the caller of a receiver says itself how much it wants
		maxBytes = maxFetchBytes
		limit = min(limit, maxBytes/max(r.eventSize, 1)+1) // for stores that do not count bytes
	}
	deliveries, report, err := r.client.store.Fetch(ctx, store.FetchRequest{
		Stream: r.group.stream.name, Group: r.group.name, GroupID: r.groupID, Consumer: r.client.process,
		Partitions: r.partitions, Max: limit, LeaseDuration: r.renewer.leaseTime(), Alone: alone, Where: where, StoredFilter: true,
		MaxBytes: maxBytes, Turns: r.limits.describeTurns(limit, alone),
	})
	if err == nil {
		r.limits.noteFetch(limit, len(deliveries), &report)
	}
	r.keyWaits.Store(report.KeyWaits)
	if report.KeyWaits && r.leases.len() < held { // the key may have become free while the reply was under way
		trySend(r.wakeups.events)
	}
	r.report.eventsDied(ctx, report.Dead)
	r.report.logLosses(ctx, &report)
	return deliveries, report, err
}

// holdDeliveries adds the leases to those that the run holds. If a lease replaces one that the run still held, the older one is lost.
func (r *run) holdDeliveries(ctx context.Context, deliveries []*Delivery) [][]*heldLease {
	all := make([]heldLease, len(deliveries))
	leases := make([]*heldLease, len(deliveries))
	now := time.Now()
	bytes := 0
	for i, d := range deliveries {
		l := &all[i]
		l.run = r
		l.delivery = d
		l.lease = d.Lease
		l.event = describeEvent(d)
		l.since = now
		d.held = l
		l.key = d.Key
		l.storedText = d.LastError
		d.LastError, d.Progress = splitProgress(l.storedText)
		l.size = sizeOf(&d.Event)
		bytes += l.size
		leases[i] = l
	}
	r.eventSize = bytes / len(deliveries)
	batches, lost := r.divideLeases(leases)
	lost = append(lost, r.leases.add(leases)...)
	if r.dropLost(ctx, lost, slices.Repeat([]error{errTaken}, len(lost))) > 0 {
		trySend(r.renewer.now)
	}
	if r.isStopping() { // since the fetch began
		r.settler.releaseUnstarted(leases)
		return nil
	}
	return batches
}

// sizeOf counts as [store.FetchRequest].MaxBytes does.
func sizeOf(e *Event) int {
	size := len(e.Payload) + len(e.Key)
	for name, value := range e.Metadata {
		size += len(name) + len(value)
	}
	return size
}

func describeEvent(d *Delivery) observe.Event {
	return observe.Event{
		ID: d.ID, Type: d.Type, Partition: d.Partition, Sequence: d.Sequence,
		Timestamp: d.Timestamp, Metadata: d.Metadata, Attempt: d.Attempt,
	}
}

// divideLeases returns batches that must be handled in order: one for each partition or key if the group is ordered, and else one for
// each event. The store leases one batch of an ordered partition at a time, so what is left of the previous batch is lost.
func (r *run) divideLeases(leases []*heldLease) (batches [][]*heldLease, lost []*heldLease) {
	if r.isKeyOrdered() {
		return divideByKey(leases), nil
	}
	if !r.isOrdered() {
		return slices.Collect(slices.Chunk(leases, 1)), nil
	}
	leases = slices.Clone(leases)
	slices.SortStableFunc(leases, func(a, b *heldLease) int { return cmp.Compare(a.event.Partition, b.event.Partition) })
	for start := 0; start < len(leases); {
		partition := leases[start].event.Partition
		end := start + 1
		for end < len(leases) && leases[end].event.Partition == partition {
			end++
		}
		batch := leases[start:end:end]
		lost = append(lost, r.batches[partition].remainingLeases()...)
		r.batches[partition] = newOrderedBatch(batch)
		batches = append(batches, batch)
		start = end
	}
	return batches, lost
}

// divideByKey returns a batch for each key, and one for each event without a key. The store leases one batch of a key at a time.
func divideByKey(leases []*heldLease) (batches [][]*heldLease) {
	type place struct {
		partition int
		key       string
	}
	index := make(map[place]int, len(leases)) // of the batches
	for i, l := range leases {
		key := place{l.event.Partition, l.delivery.Key}
		if first, found := index[key]; found && key.key != "" {
			batches[first] = append(batches[first], l)
			continue
		}
		index[key] = len(batches)
		batches = append(batches, leases[i:i+1:i+1])
	}
	for _, batch := range batches {
		if len(batch) > 1 {
			newOrderedBatch(batch) // links the leases, so that a failure stops the later ones
		}
	}
	return batches
}
