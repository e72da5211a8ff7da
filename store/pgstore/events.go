package pgstore

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rheo-go/rheo"
)

// This file converts events to and from SQL. Inserts take one array per column rather than one set of parameters per
// event, so that the same prepared statement works for any number of events. Reads decode PostgreSQL's binary format
// directly when the connection uses it.

// eventColumns holds events as one slice per column. The payloads alias the original events until copyPayloads is
// called.
type eventColumns struct {
	ts        []time.Time
	partition []int32
	id        []string
	key       []string
	kind      []string
	metadata  []*string
	payload   [][]byte
	bytes     int // approximate size
}

func newEventColumns(events []rheo.Event) (*eventColumns, error) {
	c := emptyColumns(len(events))
	for i := range events {
		if err := c.add(&events[i]); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func emptyColumns(capacity int) *eventColumns {
	return &eventColumns{
		ts: make([]time.Time, 0, capacity), partition: make([]int32, 0, capacity), id: make([]string, 0, capacity),
		key: make([]string, 0, capacity), kind: make([]string, 0, capacity), metadata: make([]*string, 0, capacity),
		payload: make([][]byte, 0, capacity),
	}
}

func (c *eventColumns) len() int { return len(c.id) }

func (c *eventColumns) add(e *rheo.Event) error {
	metadata, err := encodeMetadata(e)
	if err != nil {
		return err
	}
	c.ts = append(c.ts, e.Timestamp)
	c.partition = append(c.partition, int32(e.Partition))
	c.id = append(c.id, e.ID)
	c.key = append(c.key, e.Key)
	c.kind = append(c.kind, e.Type)
	c.metadata = append(c.metadata, metadata)
	c.payload = append(c.payload, e.Payload)
	c.bytes += c.rowBytes(c.len() - 1)
	return nil
}

func (c *eventColumns) rowBytes(row int) int {
	n := len(c.payload[row]) + len(c.key[row]) + len(c.id[row])
	if c.metadata[row] != nil {
		n += len(*c.metadata[row])
	}
	return n
}

// copyPayloads clones the payloads, for an append that may continue after its caller has returned.
func (c *eventColumns) copyPayloads() {
	for row := range c.payload {
		c.payload[row] = bytes.Clone(c.payload[row])
	}
}

// payloadTexts converts the payloads to strings, because the simple protocol would send a []byte as bytea.
func (c *eventColumns) payloadTexts() []string {
	texts := make([]string, len(c.payload))
	for row := range texts {
		texts[row] = string(c.payload[row])
	}
	return texts
}

func encodeMetadata(e *rheo.Event) (*string, error) {
	if e.Metadata == nil {
		return nil, nil
	}
	encoded, err := json.Marshal(e.Metadata)
	if err != nil {
		return nil, fmt.Errorf("%w: cannot encode the metadata: %w", rheo.ErrInvalid, err)
	}
	text := string(encoded)
	return &text, nil
}

func (c *eventColumns) copyRow(from *eventColumns, row int) {
	c.ts = append(c.ts, from.ts[row])
	c.partition = append(c.partition, from.partition[row])
	c.id = append(c.id, from.id[row])
	c.key = append(c.key, from.key[row])
	c.kind = append(c.kind, from.kind[row])
	c.metadata = append(c.metadata, from.metadata[row])
	c.payload = append(c.payload, from.payload[row])
	c.bytes += from.rowBytes(row)
}

// eventAt returns a row as an event, without stream or sequence. The payload is not copied.
func (c *eventColumns) eventAt(row int) rheo.Event {
	e := rheo.Event{
		ID: c.id[row], Partition: int(c.partition[row]), Timestamp: c.ts[row], Key: c.key[row], Type: c.kind[row],
		Payload: c.payload[row],
	}
	if c.metadata[row] != nil {
		if err := json.Unmarshal([]byte(*c.metadata[row]), &e.Metadata); err != nil {
			panic(err) // add encoded this JSON
		}
	}
	return e
}

func (c *eventColumns) singlePartition() (partition int, ok bool) {
	for _, p := range c.partition {
		if p != c.partition[0] {
			return 0, false
		}
	}
	return int(c.partition[0]), true
}

// columnArguments returns the columns in the order that the append statements expect.
func (c *eventColumns) columnArguments() []any {
	return []any{c.ts, c.partition, c.id, c.key, c.kind, c.metadata, c.payloadTexts()}
}

// partitionArguments returns the columns for append_partition.sql. A key or type that all events share is sent only
// once.
func (c *eventColumns) partitionArguments() []any {
	key, keys := compactColumn(c.key)
	kind, kinds := compactColumn(c.kind)
	metadata := c.metadata
	if !slices.ContainsFunc(metadata, func(m *string) bool { return m != nil }) {
		metadata = nil
	}
	return []any{c.ts, c.id, keys, key, kinds, kind, metadata, c.payloadTexts()}
}

func compactColumn(column []string) (single string, each []string) {
	for _, value := range column {
		if value != column[0] {
			return "", column
		}
	}
	return column[0], nil
}

// readEvents returns a callback that appends each row's event to *into. The columns must be sequence, ts, partition,
// id, key, type, metadata and payload.
func readEvents(stream string, into *[]rheo.Event) func(pgx.Rows) error {
	return scanEvents(stream, func(e *rheo.Event) bool {
		*into = append(*into, *e)
		return true
	})
}

// scanEvents is like readEvents, but passes each event to receive until that returns false. Any extra columns are
// scanned into more before the call.
func scanEvents(stream string, receive func(*rheo.Event) bool, more ...any) func(pgx.Rows) error {
	return func(rows pgx.Rows) error {
		defer rows.Close()
		fast := binaryReader{stream: stream}
		slow := rowReader{stream: stream}
		targets := slow.scanTargets()
		onlyMore := append(make([]any, len(targets)), more...)
		targets = append(targets, more...)
		isBinary := false
		first := true
		var e rheo.Event
		for rows.Next() {
			if first {
				isBinary = sendsBinary(rows.FieldDescriptions())
				first = false
			}
			var err error
			if isBinary {
				e, err = fast.decodeEvent(rows.RawValues())
				if err == nil && len(more) > 0 {
					err = rows.Scan(onlyMore...)
				}
			} else if err = rows.Scan(targets...); err == nil {
				e, err = slow.readEvent()
			}
			if err != nil {
				return err
			}
			if !receive(&e) {
				break
			}
		}
		return rows.Err()
	}
}

// rowReader reads events with pgx's own conversions, which also work with the simple protocol.
type rowReader struct {
	stream   string
	row      rheo.Event
	metadata []byte
	payload  []byte
}

func (r *rowReader) scanTargets() []any {
	return []any{&r.row.Sequence, &r.row.Timestamp, &r.row.Partition, &r.row.ID, &r.row.Key, &r.row.Type, &r.metadata, &r.payload}
}

// readEvent returns the event that was last scanned into scanTargets.
func (r *rowReader) readEvent() (rheo.Event, error) {
	e := r.row
	e.Stream = r.stream
	e.Timestamp = r.row.Timestamp.UTC()
	e.Payload = r.payload
	r.payload = nil
	err := decodeMetadata(&e, r.metadata)
	return e, err
}

func decodeMetadata(e *rheo.Event, encoded []byte) error {
	if encoded == nil {
		return nil
	}
	if err := json.Unmarshal(encoded, &e.Metadata); err != nil {
		return fmt.Errorf("%w: cannot decode the metadata of event %d in partition %d: %w", rheo.ErrRefused, e.Sequence, e.Partition, err)
	}
	return nil
}

const (
	textOID      = 25 // text is the same in both formats
	jsonbVersion = 1  // the first byte of jsonb in the binary format
)

func sendsBinary(fields []pgconn.FieldDescription) bool {
	return !slices.ContainsFunc(fields, func(f pgconn.FieldDescription) bool {
		return f.Format != pgx.BinaryFormatCode && f.DataTypeOID != textOID
	})
}

// postgresEpoch is the zero point of timestamps in the binary format.
var postgresEpoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).UnixMicro()

// binaryReader decodes events from the binary format, which is faster than pgx's conversions.
type binaryReader struct {
	stream string
	// The previous row's type and key. Most rows repeat them, so reusing the strings saves allocations.
	kind string
	key  string
}

func (r *binaryReader) decodeEvent(v [][]byte) (rheo.Event, error) {
	if len(v) < 8 || len(v[0]) != 8 || len(v[1]) != 8 || len(v[2]) != 4 || v[7] != nil && !isJSONB(v[7]) || v[6] != nil && !isJSONB(v[6]) {
		return rheo.Event{}, fmt.Errorf("%w: PostgreSQL sent an event in an unknown format", rheo.ErrRefused)
	}
	e := rheo.Event{
		Stream:    r.stream,
		Sequence:  int64(binary.BigEndian.Uint64(v[0])),
		Timestamp: time.UnixMicro(int64(binary.BigEndian.Uint64(v[1])) + postgresEpoch).UTC(),
		Partition: int(int32(binary.BigEndian.Uint32(v[2]))),
		ID:        string(v[3]),
	}
	if v[7] != nil { // an erased event has no payload
		e.Payload = append(make(json.RawMessage, 0, len(v[7])-1), v[7][1:]...)
	}
	if r.key != string(v[4]) {
		r.key = string(v[4])
	}
	if r.kind != string(v[5]) {
		r.kind = string(v[5])
	}
	e.Key = r.key
	e.Type = r.kind
	if v[6] == nil {
		return e, nil
	}
	err := decodeMetadata(&e, v[6][1:])
	return e, err
}

func isJSONB(v []byte) bool { return len(v) > 1 && v[0] == jsonbVersion }
