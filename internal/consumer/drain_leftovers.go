package consumer

import (
	"maps"
	"slices"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// A drain with a deadline begins with the leftovers: the events that earlier runs have fetched and not finished
// (drain_deadline.go). A store prefers them only within a partition, so the new events of another one could take the
// handlers in each run. Therefore the drain first fetches only from the partitions with leftovers, until each has
// brought a new event. Only the fetch loop calls these methods.

// leftovers has the last fetched sequence of each partition that still goes first. Later events are new.
type leftovers map[int]int64

// newLeftovers takes over the map, and keeps the partitions from which the drain fetches.
func newLeftovers(lastFetched map[int]int64, open openPartitions) leftovers {
	maps.DeleteFunc(lastFetched, func(p int, _ int64) bool { return !open[p] })
	return lastFetched
}

// preferLeftovers changes a request while a leftover can still get nearly all the time up to the deadline: until
// firstCallTime after the drain's work began. If the deadline interrupts so early a call, that counts as a failure.
func (d *Drain) preferLeftovers(request *store.FetchRequest) {
	if d == nil || request.Alone {
		return
	}
	d.mu.Lock() // for d.deadline; d.leftovers belongs to the fetch loop
	defer d.mu.Unlock()
	if d.deadline.isPastFirstCalls() {
		clear(d.leftovers)
	}
	if len(d.leftovers) > 0 {
		request.OpenFirst = true
		request.Partitions = slices.Sorted(maps.Keys(d.leftovers))
	}
}

// releaseNew follows noteFetch, also after an empty fetch. It gives back new events if another partition may still have
// leftovers, and returns the rest. A partial fetch has left out some partitions, and says nothing about them.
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
