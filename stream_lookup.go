package rheo

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo/store"
)

// This file reads individual events by ID or by offset.
//
// To find an ID, start with readByID or readByIDOrKept. They use the store's ID index (Scheduler.FindIDs) if there is
// one, which is fast but can miss old IDs. searchLogFor finds old IDs too, but may scan the whole log.

// idsPerCall stays below every database's limit on parameters per statement.
const idsPerCall = 1000

// readByID returns the events with these IDs, and possibly others. An event that is committed but not yet numbered has
// a Sequence of -1. Pass at most idsPerCall IDs.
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

// readByIDOrKept is like readByID, but searches the retained copies (stream_kept_events.go) for IDs that are not in the log.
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
	// Read the copies after the log, because a concurrent trim moves events from the log to the copies.
	kept, err := Collect(s.readKept(ctx, missing))
	return append(kept, events...), err // the log's events come last, so that they win if an ID was reused
}

// keyedID adds the event's key, which lets a search use the key index.
type keyedID struct {
	eventID
	key string
}

// errNotInLog tells a missing event from a missing stream or group.
var errNotInLog = fmt.Errorf("%w: the stream does not have event", ErrNotFound)

// searchLogFor returns the events' offsets, or [ErrNotFound] if any is missing. If an ID occurs twice, the later event
// wins. An event without a key is accepted from any partition, because scheduled events are partitioned by name.
func (s *Stream) searchLogFor(ctx context.Context, events []keyedID) (map[eventID]offset, error) {
	var filter Filter
	missing := make(map[eventID]bool)
	keyless := make(map[string]eventID)
	for _, e := range events {
		filter.IDs = append(filter.IDs, e.id)
		filter.Keys = append(filter.Keys, e.key)
		missing[e.eventID] = true
		if e.key == "" {
			keyless[e.id] = e.eventID
		}
	}
	if len(keyless) > 0 { // events without a key are not in the key index
		filter.Keys = nil
	}
	offsets := make(map[eventID]offset)
	for event, err := range s.query(ctx, filter, QueryOptions{Descending: true}) {
		if err != nil {
			return nil, err
		}
		id := idOf(&event)
		if wanted, ok := keyless[event.ID]; ok && event.Key == "" {
			id = wanted
		}
		if missing[id] {
			offsets[id] = offset{event.Partition, event.Sequence}
			delete(missing, id)
		}
		if len(missing) == 0 {
			break
		}
	}
	for _, e := range events {
		if missing[e.eventID] {
			return nil, fmt.Errorf("%w %q with the key %q; wait only after its transaction has committed or, if it is scheduled, "+
				"after it has been appended", errNotInLog, e.id, e.key)
		}
	}
	return offsets, nil
}

// checkFindable requires either a sequence number or an ID. In an event from the user, a Sequence of 0 means unset.
func (s *Stream) checkFindable(e *Event) error {
	switch {
	case e.Stream != "" && e.Stream != s.name:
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

// findOffset looks the event up by ID, and falls back to scanning the log, because the store may have forgotten an old
// ID.
func (s *Stream) findOffset(ctx context.Context, event *Event, partitions int) (offset, error) {
	wanted := eventID{partitionOf(cmp.Or(event.Key, event.ID), partitions), event.ID}
	events, err := s.readByIDOrKept(ctx, []eventID{wanted})
	if err != nil {
		return offset{}, err
	}
	for _, e := range slices.Backward(events) {
		if idOf(&e) == wanted && e.Sequence > 0 {
			return offset{wanted.partition, e.Sequence}, nil
		}
	}
	offsets, err := s.searchLogFor(ctx, []keyedID{{wanted, event.Key}})
	return offsets[wanted], err
}

// readAt returns nil if the event was erased, or was trimmed without leaving a retained copy.
func (s *Stream) readAt(ctx context.Context, at offset) (*Event, error) {
	events, err := s.client.store.Read(ctx, store.ReadRequest{Stream: s.name, Partition: at.partition, After: at.sequence - 1, Limit: 1})
	if err != nil || len(events) == 0 || events[0].Sequence != at.sequence {
		return nil, err
	}
	return &events[0], nil
}

// findLogged returns the events in the log that share an ID with one of the scheduled events.
func (s *Stream) findLogged(ctx context.Context, in *backend, events []ScheduledEvent) (map[eventID]Event, error) {
	if len(events) == 0 {
		return nil, nil //nolint:nilnil // a nil map can be read
	}
	ids := make(map[int][]string)
	for i := range events {
		ids[events[i].Partition] = append(ids[events[i].Partition], events[i].ID)
	}
	for partition, list := range ids {
		slices.Sort(list)
		ids[partition] = slices.Compact(list)
	}
	found, err := in.FindIDs(ctx, s.name, ids)
	logged := make(map[eventID]Event, len(found))
	for i := range found {
		logged[idOf(&found[i])] = found[i]
	}
	return logged, err
}

// offset identifies an event within a stream. Unlike a Kafka offset, it includes the partition.
type offset struct {
	partition int
	sequence  int64
}

func compareOffsets(a, b offset) int {
	return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.sequence, b.sequence))
}

// sortOffsets sorts the slice in place into log order, and returns it without duplicates.
func sortOffsets(offsets []offset) []offset {
	slices.SortFunc(offsets, compareOffsets)
	return slices.Compact(offsets)
}

// rangesOf merges the offsets into ranges per partition. It sorts the slice in place.
func rangesOf(offsets []offset) map[int][]store.Range {
	ranges := make(map[int][]store.Range)
	for _, p := range sortOffsets(offsets) {
		ranges[p.partition] = store.ExtendRanges(ranges[p.partition], p.sequence)
	}
	return ranges
}

// findInPages looks up sorted offsets in a sorted, paginated list. Each page starts at the next offset still wanted,
// which skips the stretches in between. A page with fewer than limit elements ends the list.
func findInPages[T any](offsets []offset, limit int, readPage func(after offset) ([]T, error), offsetOf func(*T) offset) (map[offset]T, error) {
	found := make(map[offset]T)
	for len(offsets) > 0 {
		page, err := readPage(offset{offsets[0].partition, offsets[0].sequence - 1})
		if err != nil {
			return nil, err
		}
		for i := range page {
			at := offsetOf(&page[i])
			next, isWanted := slices.BinarySearchFunc(offsets, at, compareOffsets)
			if isWanted {
				found[at] = page[i]
				next++
			}
			offsets = offsets[next:]
		}
		if len(page) < limit {
			break
		}
	}
	return found, nil
}

// eventID identifies an event by its ID. A later event can reuse the ID once the store has forgotten it.
type eventID struct {
	partition int
	id        string
}

func idOf(e *Event) eventID { return eventID{e.Partition, e.ID} }
