package sqlitestore

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
)

// This file converts events to and from rows. A row has no columns for the partition and the sequence: both are in its
// primary key, the place; see placeOf.

// eventRow has the columns of an event that is not stored yet, except its place.
type eventRow struct {
	partition      int
	id, key, class string
	timestamp      int64
	metadata       any    // a JSON object as a string, or nil
	payload        []byte // of the caller; each statement makes its own copy, so that a large append is never copied as a whole
}

// newRows encodes events on the goroutine of the caller, because the goroutine that writes is busier.
func newRows(events []rheo.Event) ([]eventRow, error) {
	rows := make([]eventRow, len(events))
	for i := range events {
		e := &events[i]
		rows[i] = eventRow{
			partition: e.Partition, id: e.ID, key: e.Key, class: e.Type,
			timestamp: e.Timestamp.UnixMicro(), payload: e.Payload,
		}
		if len(e.Metadata) == 0 {
			continue
		}
		metadata, err := json.Marshal(e.Metadata)
		if err != nil {
			return nil, fmt.Errorf("%w: metadata of event %q: %w", rheo.ErrInvalid, e.ID, err)
		}
		rows[i].metadata = string(metadata)
	}
	return rows, nil
}

// eventReader turns rows into events of a stream. The first columns are place, id, timestamp, key, type, metadata and payload.
type eventReader struct {
	stream    *stream
	place     int64
	timestamp int64
	metadata  sql.NullString
	payload   []byte
	event     rheo.Event
	dest      []any // for the columns
}

// newEventReader returns a reader for rows that have the columns of an event, and after them one for each element of more.
func newEventReader(s *stream, more ...any) *eventReader {
	r := &eventReader{stream: s}
	r.dest = append([]any{&r.place, &r.event.ID, &r.timestamp, &r.event.Key, &r.event.Type, &r.metadata, &r.payload}, more...)
	return r
}

// decode returns the event of the row that was scanned last.
func (r *eventReader) decode() (rheo.Event, error) {
	e := r.event
	e.Stream = r.stream.name
	e.Partition, e.Sequence = r.stream.splitPlace(r.place)
	e.Timestamp = time.UnixMicro(r.timestamp).UTC()
	if len(r.payload) > 0 { // otherwise the event was erased
		e.Payload = r.payload
	}
	if r.metadata.Valid {
		if err := json.Unmarshal([]byte(r.metadata.String), &e.Metadata); err != nil {
			return rheo.Event{}, fmt.Errorf("%w: the metadata of event %q is damaged; restore the database from a backup: %w",
				rheo.ErrRefused, e.ID, err)
		}
	}
	return e, nil
}

// read returns up to limit events of a partition with after < sequence <= until, also those that only a group still needs. It leaves
// out events that were erased.
func (s *stream) read(ctx context.Context, from *session, partition int, after, until int64, limit int) ([]rheo.Event, error) {
	if after >= maxSequence || after >= until {
		return nil, nil
	}
	reader := newEventReader(s)
	var events []rheo.Event
	err := from.queryRows(ctx, "read", reader.dest, func() error {
		e, err := reader.decode()
		events = append(events, e)
		return err
	}, s.placeOf(partition, after), s.placeOf(partition, until), limit)
	return events, err
}
