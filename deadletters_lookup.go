package rheo

import (
	"context"
	"iter"
)

// Dead letters are not indexed by ID or key. To avoid scanning them all, a search by ID first finds the event's offset,
// in the log or among the retained copies, and then reads only the dead letter at that offset.

// findOffsetsByID returns the offsets of the events with the filter's IDs. If there are too many IDs or the store can't
// look them up, isKnown is false and the caller has to scan instead.
func (s *Stream) findOffsetsByID(ctx context.Context, filter *Filter) (offsets []offset, isKnown bool, err error) {
	if !s.client.store.canFindKept() || len(filter.IDs) == 0 || len(filter.IDs) > maxLookups {
		return nil, false, nil
	}
	// Query the log first, because a concurrent trim moves events from the log to the retained copies.
	for event, err := range s.query(ctx, Filter{IDs: filter.IDs}, QueryOptions{}) {
		if err != nil {
			return nil, false, err
		}
		offsets = append(offsets, offset{event.Partition, event.Sequence})
	}
	kept, isKnown, err := s.findKept(ctx, filter)
	return append(offsets, kept...), isKnown, err
}

// deadLettersAt yields the dead letters at the offsets, in log order. It sorts the slice in place.
func (g *Group) deadLettersAt(ctx context.Context, offsets []offset) iter.Seq2[DeadLetter, error] {
	return func(yield func(DeadLetter, error) bool) {
		for _, p := range sortOffsets(offsets) {
			for letter, err := range g.deadLettersBetween(ctx, p, p) {
				if !yield(letter, err) || err != nil {
					return
				}
			}
		}
	}
}
