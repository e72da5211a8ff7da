package consumer

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// A drain owes one attempt to each event of its backlog. Later events and further attempts are "other work", and if
// that keeps coming, no fetch is ever empty. The drain therefore closes (stops fetching from) each partition that has
// only other work, and ends when all are closed.
//
// Closing a partition too early leaves events untried, and never closing it keeps a cron job running
// (TestDrainFinishesItsEventsAmongNewOnes).

// lull describes a partition since the drain last made progress in it. One fetch without an owed event proves nothing,
// because the store shares each fetch among new events, due retries and keys. A lull must last until every unfinished
// event has had its turn.
type lull struct {
	began     time.Time
	cursor    int64 // the partition's cursor when the lull started
	length    int64 // the partition is done after this many other events
	delivered int64 // other events fetched so far
}

// lulls holds each partition's current lull. It is guarded by Drain.mu.
type lulls map[int]*lull

func (l lulls) noteProgress(partition int) { delete(l, partition) }

func (l lulls) noteOtherWork(partition int) {
	current := l[partition]
	if current != nil {
		current.delivered++
	}
}

// openPartitions is the set of partitions that a drain still fetches from. Only the fetch loop uses it.
type openPartitions map[int]bool

// openChosen opens the chosen partitions, or all count of them if chosen is empty.
func (o openPartitions) openChosen(chosen []int, count int) {
	for p := range count {
		if len(chosen) == 0 || slices.Contains(chosen, p) {
			o[p] = true
		}
	}
}

// reopen opens the partitions of postponed events that the drain is resuming.
func (o openPartitions) reopen(events []store.Place) {
	for _, event := range events {
		o[event.Partition] = true
	}
}

func (o openPartitions) list() []int { return slices.Sorted(maps.Keys(o)) }

// closePartitions stops fetching from partitions that have only other work.
func (d *Drain) closePartitions(ctx context.Context) {
	partitions := d.owner.readPartitions(ctx)
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range partitions {
		p := &partitions[i]
		if d.open[p.Partition] && d.isDone(p) {
			delete(d.open, p.Partition)
			d.owner.fetchOnlyFrom(d.open.list())
		}
	}
}

// isDone reports whether the partition has only other work: either its committed offset has reached the backlog's end,
// or its lull is long enough. It requires d.mu.
func (d *Drain) isDone(p *PartitionInfo) bool {
	end := d.ends[p.Partition]
	if p.Frontier >= end {
		return true
	}
	current := d.lulls[p.Partition]
	if current == nil || current.cursor < min(p.Cursor, end) { // skipping filtered events counts as progress
		// New events may take up half of each fetch, so it takes twice Open for every unfinished event to have its
		// turn.
		d.lulls[p.Partition] = &lull{began: time.Now(), cursor: p.Cursor, length: 2 * p.Open}
		return false
	}
	// Until a probe succeeds, the circuit breaker defers healthy events too, so being fetched doesn't prove that they
	// had their turn.
	if d.owner.hasIncident() && time.Since(current.began) < drainProbeTime {
		return false
	}
	if d.throttles.isAwaited { // throttled events haven't had their turn either
		return false
	}
	return max(current.delivered, p.Cursor-current.cursor) > current.length // the cursor includes skipped events
}
