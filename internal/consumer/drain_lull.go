package consumer

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// A drain owes one attempt to each event of its backlog. Later events and further attempts are "other work". If that
// keeps coming, no fetch is ever empty. This file lets the drain end all the same: it stops fetching from (closes) each
// partition that has only other work, and the drain is over when all are closed.
//
// A partition that closes too early leaves events without their attempt, and one that never closes keeps a cron job running.
// TestDrainFinishesItsEventsAmongNewOnes guards both.

// lull describes a partition since the drain has last made progress in it. The store shares each fetch between new events and due retries, and among
// keys. So one fetch without an owed event proves nothing: the lull must last until each unfinished event has had its turn.
type lull struct {
	began     time.Time
	cursor    int64 // the last event that a fetch had passed when the lull began
	length    int64 // the number of other events after which the partition is done
	delivered int64 // how many events were fetched since, none of them owed
}

// lulls has the current lull of each partition. Drain.mu guards it.
type lulls map[int]*lull

func (l lulls) noteProgress(partition int) { delete(l, partition) }

func (l lulls) noteOtherWork(partition int) {
	current := l[partition]
	if current != nil {
		current.delivered++
	}
}

// openPartitions has the partitions from which a drain still fetches. Only the fetch loop uses it.
type openPartitions map[int]bool

// openChosen opens the chosen partitions of a stream that has count of them, or all if none is chosen.
func (o openPartitions) openChosen(chosen []int, count int) {
	for p := range count {
		if len(chosen) == 0 || slices.Contains(chosen, p) {
			o[p] = true
		}
	}
}

// reopen opens the partitions of events that the drain has postponed, and now resumes.
func (o openPartitions) reopen(events []store.Place) {
	for _, event := range events {
		o[event.Partition] = true
	}
}

func (o openPartitions) list() []int { return slices.Sorted(maps.Keys(o)) }

// closePartitions ends the fetches from partitions that have only other work.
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

// isDone reports whether the partition has only other work. That is so if its committed offset (Frontier) has reached the end, or if its lull is long
// enough. The caller holds the lock.
func (d *Drain) isDone(p *PartitionInfo) bool {
	end := d.ends[p.Partition] // the last sequence when the drain began
	if p.Frontier >= end {
		return true
	}
	current := d.lulls[p.Partition]
	if current == nil || current.cursor < min(p.Cursor, end) { // to pass events that the filter excludes is progress, too
		// Open counts the fetched events that are unfinished. New events may take half of each fetch, so all have had their turn after twice as many.
		d.lulls[p.Partition] = &lull{began: time.Now(), cursor: p.Cursor, length: 2 * p.Open}
		return false
	}
	// The circuit breaker fetches and defers healthy events, too, until a probe has succeeded. So that is no proof that they have had their turn.
	if d.owner.hasIncident() && time.Since(current.began) < drainProbeTime {
		return false
	}
	if d.throttles.isAwaited { // throttled events have had no turn either
		return false
	}
	return max(current.delivered, p.Cursor-current.cursor) > current.length // the cursor also counts events that were skipped
}
