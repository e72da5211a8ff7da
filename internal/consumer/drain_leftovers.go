package consumer

import (
	"maps"
	"slices"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// A drain with a deadline starts with the leftovers, the events that earlier runs fetched but didn't finish. A store
// prefers them only within a partition, so another partition's new events could take the handlers in every run. The
// drain therefore fetches only from partitions with leftovers until each has returned a new event. Only the fetch loop
// calls these methods.

// leftovers maps each partition that still has priority to the last sequence that earlier runs fetched.
type leftovers map[int]int64

// newLeftovers takes ownership of the map, and removes the partitions that the drain doesn't fetch from.
func newLeftovers(lastFetched map[int]int64, open openPartitions) leftovers {
	maps.DeleteFunc(lastFetched, func(p int, _ int64) bool { return !open[p] })
	return lastFetched
}

// preferLeftovers makes a request favor leftovers, but only early in the drain, while they can still get a whole run.
func (d *Drain) preferLeftovers(request *store.FetchRequest) {
	if d == nil || request.Alone {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.deadline.isPastFirstCalls() {
		clear(d.leftovers)
	}
	if len(d.leftovers) > 0 {
		request.OpenFirst = true
		request.Partitions = slices.Sorted(maps.Keys(d.leftovers))
	}
}

// releaseNew must follow noteFetch, even after an empty fetch. It releases new events while another partition may still
// have leftovers, and returns the rest. IsPartial means that the fetch omitted some partitions.
func (d *Drain) releaseNew(batches [][]*lease.Lease, kind fetchKind) (kept [][]*lease.Lease, isPartial bool) {
	if d == nil || kind == suspectFetch || len(d.leftovers) == 0 {
		return batches, false
	}
	partitionCount := len(d.ends)
	isPartial = len(d.leftovers) < partitionCount
	if isPartial {
		d.distrustEmptyFetch()
	}
	if len(batches) == 0 {
		clear(d.leftovers)
	}
	var fresh []*lease.Lease
	for _, batch := range batches {
		first := batch[0].Place()
		if first.Sequence <= d.leftovers[first.Partition] {
			kept = append(kept, batch)
		} else {
			fresh = append(fresh, batch...)
		}
	}
	for _, l := range fresh {
		delete(d.leftovers, l.Event.Partition)
	}
	if len(d.leftovers) == 0 {
		return batches, isPartial
	}
	d.leases.ReleaseUnstarted(fresh)
	return kept, isPartial
}
