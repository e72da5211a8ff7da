package sqlitestore

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
)

// This file converts events to and from rows. The partition and sequence have no columns of their own, because both are
// packed into the primary key; see placeOf.

// eventRow holds the columns of an event that hasn't been assigned a sequence yet.
type eventRow struct {
	partition      int
	id, key, class string
	timestamp      int64
	metadata       any // a JSON object as a string, or nil
	// payload is the caller's slice. Each statement copies only its own rows, so that a large append is never copied as
	// a whole.
	payload []byte
}

// newRows encodes events on the caller's goroutine, to keep that work off the single writer goroutine.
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

// eventReader turns rows into events. A row must start with the columns place, id, timestamp, key, type, metadata and
// payload.
type eventReader struct {
	stream    *stream
	place     int64
	timestamp int64
	metadata  sql.NullString
	payload   []byte
	event     rheo.Event
	dest      []any // the arguments for Scan
}

// newEventReader returns a reader that scans any columns after the event's into more.
func newEventReader(s *stream, more ...any) *eventReader {
	r := &eventReader{stream: s}
	r.dest = append([]any{&r.place, &r.event.ID, &r.timestamp, &r.event.Key, &r.event.Type, &r.metadata, &r.payload}, more...)
	return r
}

// decode returns the event in the most recently scanned row.
func (r *eventReader) decode() (rheo.Event, error) {
	e := r.event
	e.Stream = r.stream.name
	e.Partition, e.Sequence = r.stream.splitPlace(r.place)
	e.Timestamp = time.UnixMicro(r.timestamp).UTC()
	if len(r.payload) > 0 { // an empty payload means that the event was erased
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

// read returns up to limit events with after < sequence <= until. It includes trimmed events that are retained for a
// group, and skips erased ones.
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
