package rheocopy

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// This file reads a group's pending events and dead letters one page at a time, to keep memory use bounded.

// splitPartitions calls use for each run of consecutive values from the same partition.
func splitPartitions[T any](values []T, partitionOf func(*T) int, use func([]T) error) error {
	for len(values) > 0 {
		n := 1
		for n < len(values) && partitionOf(&values[n]) == partitionOf(&values[0]) {
			n++
		}
		if err := use(values[:n]); err != nil {
			return err
		}
		values = values[n:]
	}
	return nil
}

// readPending passes a group's pending events to use, in pages that never span partitions.
func (s *side) readPending(ctx context.Context, group string, use func([]store.PendingEvent) error) error {
	r := store.PendingRequest{Stream: s.name, Group: group, Limit: pageEvents}
	for {
		page, err := s.store.Pending(ctx, r)
		if err == nil {
			err = splitPartitions(page, func(e *store.PendingEvent) int { return e.Partition }, use)
		}
		if err != nil || len(page) < r.Limit {
			return err
		}
		r.AfterPartition = page[len(page)-1].Partition
		r.AfterSequence = page[len(page)-1].Sequence
	}
}

// readPendingEvents looks up the IDs and keys of pending events from one partition, omitting events that no longer
// exist.
func (s *side) readPendingEvents(ctx context.Context, pending []store.PendingEvent) (events []rheo.Event, err error) {
	const gap = 50 // reading this many extra events is cheaper than another round trip
	for len(pending) > 0 && err == nil {
		wanted := map[int64]bool{pending[0].Sequence: true}
		n := 1
		for ; n < len(pending) && pending[n].Sequence-pending[n-1].Sequence <= gap; n++ {
			wanted[pending[n].Sequence] = true
		}
		err = s.readPages(ctx, pending[0].Partition, pending[0].Sequence-1, pending[n-1].Sequence, func(page []rheo.Event) error {
			for _, e := range page {
				if wanted[e.Sequence] {
					events = append(events, rheo.Event{ID: e.ID, Key: e.Key, Partition: e.Partition, Sequence: e.Sequence})
				}
			}
			return nil
		})
		pending = pending[n:]
	}
	return events, err
}

// readDeadLetters is like readPending for dead letters. It skips those whose event was deleted from the database.
func (s *side) readDeadLetters(ctx context.Context, group string, use func([]rheo.DeadLetter) error) error {
	limit := s.pageSize // already adapted to the size of the events
	for last := (*rheo.DeadLetter)(nil); ; {
		page, err := s.store.DeadLetters(ctx, s.name, group, last, limit)
		if err != nil || len(page) == 0 {
			return err
		}
		count := len(page)
		end := page[len(page)-1]
		last = &end
		page = slices.DeleteFunc(page, func(d rheo.DeadLetter) bool { return d.ID == "" })
		if len(page) < count {
			s.logger.WarnContext(ctx, "dead letters are left out, because the store no longer has their events", "group", group, "count", count-len(page))
		}
		if err := splitPartitions(page, func(d *rheo.DeadLetter) int { return d.Partition }, use); err != nil || count < limit {
			return err
		}
	}
}
