package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file converts events to and from rows, and looks them up by position or ID. It serves the log as well as staged
// and scheduled events.

type position struct {
	partition int
	sequence  int64
}

func scanPosition(rows *sql.Rows, p *position) error { return rows.Scan(&p.partition, &p.sequence) }

// rangesOf merges positions into ranges. The positions must be ascending within each partition.
func rangesOf(positions []position) map[int][]store.Range {
	ranges := make(map[int][]store.Range)
	for _, p := range positions {
		ranges[p.partition] = store.ExtendRanges(ranges[p.partition], p.sequence)
	}
	return ranges
}

// scanEvent reads the columns part, seq, ts, id, event_key, type, metadata and payload.
func (s *stream) scanEvent(rows *sql.Rows, e *rheo.Event) error { return s.scanEventAnd(rows, e) }

func (s *stream) scanEventAnd(rows *sql.Rows, e *rheo.Event, more ...any) error {
	var r struct { // one allocation for all three fields
		partition, micros int64
		metadata          []byte
	}
	columns := []any{&r.partition, &e.Sequence, &r.micros, &e.ID, &e.Key, &e.Type, &r.metadata, (*[]byte)(&e.Payload)}
	if err := rows.Scan(append(columns, more...)...); err != nil {
		return err
	}
	e.Stream = s.name
	e.Partition = int(r.partition)
	e.Timestamp = time.UnixMicro(r.micros).UTC()
	if r.metadata == nil {
		return nil
	}
	if err := json.Unmarshal(r.metadata, &e.Metadata); err != nil {
		return fmt.Errorf("%w: the metadata of event %q is damaged; restore the database from a backup: %w", rheo.ErrRefused, e.ID, err)
	}
	return nil
}

// insertEvents runs the named INSERT statement, passing NULL for events that have no sequence.
func (s *stream) insertEvents(ctx context.Context, q *session, statement string, events []*rheo.Event) error {
	for some := range splitBySize(events, eventSize) {
		rows := make([]clause, len(some))
		for i, e := range some {
			var sequence any
			if e.Sequence > 0 {
				sequence = e.Sequence
			}
			rows[i] = s.newEventRow(e, sequence)
		}
		if _, err := q.exec(ctx, statement, commaList(rows)); err != nil {
			return err
		}
	}
	return nil
}

// newEventRow returns an event's values for insert-events and insert-staged. The sequence can be any clause argument.
func (s *stream) newEventRow(e *rheo.Event, sequence any) clause {
	return newRow(s.id, e.Partition, sequence, e.Timestamp.UnixMicro(), &e.ID, private(e.Key), &e.Type, encodeMetadata(e), private(e.Payload))
}

// encodeMetadata returns the clause argument for an event's metadata, which is NULL if the event has none.
func encodeMetadata(e *rheo.Event) any {
	if len(e.Metadata) == 0 {
		return nil
	}
	return private(encodeJSON(e.Metadata))
}

func eventSize(e *rheo.Event) int {
	size := len(e.ID) + len(e.Key) + len(e.Type) + len(e.Payload)
	for name, value := range e.Metadata {
		size += len(name) + len(value)
	}
	return size
}

// readPositions reads events from the log or from their retained copies. The positions must be ascending within each
// partition.
func (s *stream) readPositions(ctx context.Context, q *session, positions []position) (map[position]*rheo.Event, error) {
	found := make(map[position]*rheo.Event, len(positions))
	missing := slices.Clone(positions)
	// Read the log first, so as not to miss an event that Trim is moving to the kept table.
	for _, statement := range []string{"read-events", "read-kept"} {
		events, err := queryInRanges(ctx, q, s.scanEvent, statement, s.id, rangesOf(missing))
		if err != nil {
			return nil, err
		}
		for i := range events {
			found[position{events[i].Partition, events[i].Sequence}] = &events[i]
		}
		missing = slices.DeleteFunc(missing, func(p position) bool { return found[p] != nil })
	}
	return found, nil
}

// eventsByID holds the first event with each ID in each partition.
type eventsByID map[uniqueID]*rheo.Event

type uniqueID struct {
	partition int
	id        string
}

func uniqueIDOf(e *rheo.Event) uniqueID { return uniqueID{e.Partition, e.ID} }

// readByID runs the named statement to find stored events that share an ID with the given ones.
func (s *stream) readByID(ctx context.Context, q *session, statement string, events []*rheo.Event) (eventsByID, error) {
	known := make(eventsByID, len(events))
	for some := range slices.Chunk(events, maxListed) {
		ids := make([]string, len(some))
		for i, e := range some {
			ids[i] = e.ID
		}
		found, err := queryRows(ctx, q, s.scanEvent, statement, s.id, commaList(ids))
		if err != nil {
			return nil, err
		}
		for i := range found {
			if id := uniqueIDOf(&found[i]); known[id] == nil {
				known[id] = &found[i]
			}
		}
	}
	return known, nil
}

// addNew records and returns the events whose IDs are new. It also returns those that reuse an ID with different
// content, together with [rheo.ErrConflict].
func (known eventsByID) addNew(events []*rheo.Event) (added, conflicting []*rheo.Event, err error) {
	for _, e := range events {
		if first := known[uniqueIDOf(e)]; first == nil {
			known[uniqueIDOf(e)] = e
			added = append(added, e)
		} else if conflict := storekit.CheckDuplicate(first, e); conflict != nil {
			conflicting = append(conflicting, e)
			err = cmp.Or(err, conflict)
		}
	}
	return added, conflicting, err
}

func pointersTo(events []rheo.Event) []*rheo.Event {
	pointers := make([]*rheo.Event, len(events))
	for i := range events {
		pointers[i] = &events[i]
	}
	return pointers
}

// partitionsOf returns the events' distinct partitions in ascending order.
func partitionsOf(events []*rheo.Event) []int {
	partitions := make([]int, len(events))
	for i, e := range events {
		partitions[i] = e.Partition
	}
	slices.Sort(partitions)
	return slices.Compact(partitions)
}

func encodeJSON(value any) []byte {
	encoded, err := json.Marshal(value)
	if err != nil {
		panic(err) // the client has already validated the values
	}
	return encoded
}
