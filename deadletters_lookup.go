package rheo

import (
	"context"
	"iter"
)

// Dead letters have no index by ID or key. To find one among 100,000, Rheo first asks where its event is: in the log, or among the copies that
// retention has kept. Then it reads only the dead letter at that place.

// findPlacesByID returns the places of the events with the IDs of the filter, if it has a few.
func (s *Stream) findPlacesByID(ctx context.Context, filter *Filter) (places []place, isKnown bool, err error) {
	if !s.client.store.canFindKept() || len(filter.IDs) == 0 || len(filter.IDs) > maxLookups {
		return nil, false, nil
	}
	for event, err := range s.query(ctx, Filter{IDs: filter.IDs}, QueryOptions{}) { // first, because Trim moves events from the log to the copies
		if err != nil {
			return nil, false, err
		}
		places = append(places, place{event.Partition, event.Sequence})
	}
	kept, isKnown, err := s.findKept(ctx, filter)
	return append(places, kept...), isKnown, err
}

// deadLettersAt returns the dead letters at the places, in the order of the log. It sorts the places.
func (g *Group) deadLettersAt(ctx context.Context, places []place) iter.Seq2[DeadLetter, error] {
	return func(yield func(DeadLetter, error) bool) {
		for _, p := range sortPlaces(places) {
			for letter, err := range g.deadLettersBetween(ctx, p, p) {
				if !yield(letter, err) || err != nil {
					return
				}
			}
		}
	}
}
