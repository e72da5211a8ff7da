package jobtable

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"github.com/rheo-go/rheo/internal/match"
)

// Occurrence is the next run of a periodic job, which rheo.Stream.Repeat has stored as a scheduled event.
type Occurrence struct {
	Name, Version string
	Event         match.Event
}

// ListOccurrences returns the stream's scheduled occurrences. No index has them, because the store orders scheduled events
// by key or by time, so the database looks at all of the stream's.
func (s Source) ListOccurrences(ctx context.Context) (occurrences []Occurrence, err error) {
	scan := func(rows Rows, o *Occurrence) error {
		var timestamp int64
		var metadata, payload string
		err := rows.Scan(&o.Name, &o.Version, &o.Event.ID, &o.Event.Key, &o.Event.Type, &timestamp, &metadata, &payload)
		o.Event.Timestamp = time.UnixMicro(timestamp).UTC()
		o.Event.Payload = []byte(payload)
		_ = json.Unmarshal([]byte(metadata), &o.Event.Metadata) // fails only if the column is empty
		return err
	}
	var found []Occurrence
	err = s.Table.pool.Run(ctx, Reading, readInto(s.Table.newStatement("list_occurrences", s.Stream.Name), &found, scan))
	for i := range found {
		if IsRepeated(&found[i].Event) {
			occurrences = append(occurrences, found[i])
		}
	}
	return occurrences, err
}

// FindLastRun returns the latest row of a periodic job that is due, in any of the queue's classes, or nil. Pass the row of one
// of its occurrences, which needn't be stored.
func (t *Table) FindLastRun(ctx context.Context, r *Row, now time.Time) (*Row, error) {
	series, _ := ParseOccurrence(r.ID)
	// A time starts with a digit, and ':' follows the digits.
	rows, err := t.readRows(ctx, t.pool, State, "find_last_run",
		series+"0", series+":", cmp.Or(r.queueID, r.StreamID), r.Group, r.Type, Private(r.Key), now.UnixMicro())
	if len(rows) == 0 {
		return nil, err
	}
	return rows[0], err
}

// IsOccurrenceAfter reports whether the job is a run of a periodic job that is still scheduled at the given time.
func (r *Row) IsOccurrenceAfter(at time.Time) bool {
	if r.Sequence != 0 || r.RunAt <= at.UnixMicro() {
		return false
	}
	e := r.Event(1)
	return IsRepeated(&e)
}
