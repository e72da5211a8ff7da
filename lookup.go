package rheo

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// This file reads single events, by their ID or by their place. It changes nothing.

// idsPerCall is low enough for the number of values that a database allows in one statement.
const idsPerCall = 1000

// readByID returns the events that the stream has with these IDs, and perhaps others. Those without a sequence yet have -1.
func (s *Stream) readByID(ctx context.Context, wanted []eventID) ([]Event, error) {
	var all []string
	byPartition := make(map[int][]string)
	for _, e := range wanted {
		all = append(all, e.id)
		byPartition[e.partition] = append(byPartition[e.partition], e.id)
	}
	if !s.client.store.canSchedule() {
		return Collect(s.query(ctx, Filter{IDs: all}, QueryOptions{}))
	}
	for _, ids := range byPartition {
		slices.Sort(ids)
	}
	return s.client.store.FindIDs(ctx, s.name, byPartition)
}

// readByIDOrKept is readByID, but also looks among the copies for the IDs that the log does not have.
func (s *Stream) readByIDOrKept(ctx context.Context, wanted []eventID) ([]Event, error) {
	events, err := s.readByID(ctx, wanted)
	if err != nil {
		return nil, err
	}
	isFound := make(map[eventID]bool, len(events))
	for i := range events {
		isFound[idOf(&events[i])] = true
	}
	var missing Filter
	for _, e := range wanted {
		if !isFound[e] {
			missing.IDs = append(missing.IDs, e.id)
		}
	}
	if len(missing.IDs) == 0 {
		return events, nil
	}
	kept, err := Collect(s.readKept(ctx, missing)) // after the log, because a trim moves events from there to the copies
	return append(kept, events...), err            // if an ID was used again, the later event counts
}

// searchLogFor returns [ErrNotFound] unless the log has all events. If it has an ID twice, the later event counts.
func (s *Stream) searchLogFor(ctx context.Context, events []*awaitedEvent) error {
	var filter Filter
	missing := make(map[eventID]bool)
	for _, e := range events {
		filter.IDs = append(filter.IDs, e.id)
		filter.Keys = append(filter.Keys, e.key)
		missing[eventID{e.partition, e.id}] = true
	}
	if slices.Contains(filter.Keys, "") { // no index has the events without a key
		filter.Keys = nil
	}
	sequences := make(map[eventID]int64)
	for event, err := range s.query(ctx, filter, QueryOptions{Descending: true}) {
		if err != nil {
			return err
		}
		id := idOf(&event)
		if missing[id] {
			sequences[id] = event.Sequence
			delete(missing, id)
		}
		if len(missing) == 0 {
			break
		}
	}
	for _, e := range events {
		sequence, isFound := sequences[eventID{e.partition, e.id}]
		if !isFound {
			return fmt.Errorf("%w: the stream does not have %v with the key %q; wait only after its transaction has committed", ErrNotFound, e, e.key)
		}
		e.sequence = sequence
		e.isUnknown = false
	}
	return nil
}

func (g *Group) checkAwaited(e *Event) error {
	switch {
	case e.Stream != "" && e.Stream != g.stream.name:
		return invalidf("event", "belongs to the stream %q", e.Stream)
	case e.Partition < 0 || e.Sequence < 0:
		return invalidf("event", "has partition %d and sequence %d, must not be negative", e.Partition, e.Sequence)
	case e.Sequence > 0:
		return nil
	case e.ID == "":
		return invalidf("event", "has neither a sequence nor an ID; pass what Append has returned, or set the ID before AppendTx")
	}
	if err := checkName("id", e.ID); err != nil {
		return err
	}
	return checkText("key", e.Key, store.MaxKeyBytes)
}

func (s *Stream) findPlace(ctx context.Context, event *Event, partitions int) (place, error) {
	wanted := eventID{partitionOf(cmp.Or(event.Key, event.ID), partitions), event.ID}
	events, err := s.readByIDOrKept(ctx, []eventID{wanted})
	if err != nil {
		return place{}, err
	}
	for _, e := range slices.Backward(events) {
		if idOf(&e) == wanted && e.Sequence > 0 {
			return place{wanted.partition, e.Sequence}, nil
		}
	}
	awaited := awaitedEvent{place: place{partition: wanted.partition}, id: event.ID, key: event.Key}
	err = s.searchLogFor(ctx, []*awaitedEvent{&awaited})
	return awaited.place, err
}

// readAt returns nil if the event was erased, or removed and no group needs it.
func (s *Stream) readAt(ctx context.Context, at place) (*Event, error) {
	events, err := s.client.store.Read(ctx, store.ReadRequest{Stream: s.name, Partition: at.partition, After: at.sequence - 1, Limit: 1})
	if err != nil || len(events) == 0 || events[0].Sequence != at.sequence {
		return nil, err
	}
	return &events[0], nil
}
