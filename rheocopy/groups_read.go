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

// readPendingEvents looks up pending events from one partition, without their payloads. It omits events that no longer
// exist.
func (s *side) readPendingEvents(ctx context.Context, pending []store.PendingEvent) (events []rheo.Event, err error) {
	positions := make(positionSet)
	for _, e := range pending {
		positions.add(position{e.Partition, e.Sequence})
	}
	err = s.readPositions(ctx, positions, func(page []rheo.Event) error {
		for _, e := range page {
			e.Payload = nil
			events = append(events, e)
		}
		return nil
	})
	return events, err
}

// readPositions passes the events at the positions to use, in sorted pages that never span partitions.
func (s *side) readPositions(ctx context.Context, positions positionSet, use func([]rheo.Event) error) error {
	const gap = 50 // reading this many extra events is cheaper than another round trip
	for p, ranges := range positions.sortRanges() {
		for len(ranges) > 0 {
			n := 1
			for n < len(ranges) && ranges[n].From-ranges[n-1].To <= gap {
				n++
			}
			err := s.readPages(ctx, p, ranges[0].From-1, ranges[n-1].To, func(page []rheo.Event) error {
				return use(slices.DeleteFunc(page, func(e rheo.Event) bool { return !isInRanges(ranges, e.Sequence) }))
			})
			if err != nil {
				return err
			}
			ranges = ranges[n:]
		}
	}
	return nil
}

// readUnfinished passes a group's unfinished events to use. The pending ones lack their payloads.
func (s *side) readUnfinished(ctx context.Context, g *rheo.GroupInfo, use func([]rheo.Event) error) error {
	isSelected, err := g.Config.Filter.Matcher()
	if err != nil {
		return err
	}
	cursors, err := s.findCursors(ctx, g)
	for p := 0; p < len(cursors) && err == nil; p++ {
		err = s.readPages(ctx, p, cursors[p], g.Partitions[p].Last, func(page []rheo.Event) error {
			return use(slices.DeleteFunc(page, func(e rheo.Event) bool { return !isSelected(&e) }))
		})
	}
	if err != nil {
		return err
	}
	return s.readPending(ctx, g.Name, func(pending []store.PendingEvent) error {
		events, err := s.readPendingEvents(ctx, pending)
		if err != nil {
			return err
		}
		return use(events)
	})
}

func listLetterEvents(letters []rheo.DeadLetter) []rheo.Event {
	events := make([]rheo.Event, len(letters))
	for i := range letters {
		events[i] = letters[i].Event
	}
	return events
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
