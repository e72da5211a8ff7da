package jobtable

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/match"
)

// This file reads rows by their IDs and by their events, and lists those that a table's consumer looks after.

func (t *Table) readRows(ctx context.Context, conn Conn, detail Detail, name string, args ...any) (found []*Row, err error) {
	scan := func(rows Rows, r **Row) error {
		*r = &Row{Table: t}
		return (*r).scan(rows, detail)
	}
	err = t.run(ctx, conn, Reading, readInto(t.newStatement(name, args...), &found, scan))
	return found, err
}

// Find returns the rows that have the IDs, whichever stream they belong to.
func (t *Table) Find(ctx context.Context, detail Detail, ids ...string) (map[string]*Row, error) {
	name := []string{State: "find", WithArgs: "find_with_args", Whole: "find_whole"}[detail]
	byID := make(map[string]*Row, len(ids))
	ids = slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return !IsText(id) })
	for some := range slices.Chunk(ids, ListSize) {
		rows, err := t.readRows(ctx, t.pool, detail, name, appendList(nil, some)...)
		if err != nil {
			return nil, err
		}
		for _, r := range rows {
			byID[r.ID] = r
		}
	}
	return byID, nil
}

// Reread returns the rows as they are now, in the same order, without those that are gone.
func Reread(ctx context.Context, rows []*Row, detail Detail) (current []*Row, err error) {
	ids := make(map[*Table][]string)
	for _, r := range rows {
		ids[r.Table] = append(ids[r.Table], r.ID)
	}
	found := make(map[*Table]map[string]*Row)
	for t, list := range ids {
		found[t], err = t.Find(ctx, detail, list...)
		if err != nil {
			return nil, err
		}
	}
	for _, old := range rows {
		r := found[old.Table][old.ID]
		if r != nil && r.StreamID == old.StreamID && r.Stream == old.Stream {
			current = append(current, r)
		}
	}
	return current, nil
}

// Slot is the place of an event's job in the table.
type Slot struct {
	ID  string // "" if the job has no row and can't get one yet
	Row *Row   // nil if there is none
}

// FindSlots returns a slot for each event. The usual ID may be taken by another group, store or event, because a stream
// can have an ID in several partitions, and accepts it again after retention. The job's ID then gets a suffix with the
// event's position, which a scheduled event doesn't have.
func (t *Table) FindSlots(ctx context.Context, stream *Stream, group string, events []*match.Event) ([]Slot, error) {
	slots := make([]Slot, len(events))
	candidates := make([][]string, len(events))
	var ids []string
	for i, e := range events {
		id := JobID(stream.Name, e.ID)
		candidates[i] = []string{id}
		if e.Sequence > 0 {
			second := id + formatSuffix(group, e.Partition, e.Sequence)
			candidates[i] = append(candidates[i], second, second+"/"+stream.ID)
		}
		ids = append(ids, candidates[i]...)
	}
	rows, err := t.Find(ctx, State, ids...)
	if err != nil {
		return nil, err
	}
	for i, e := range events {
		for _, id := range slices.Backward(candidates[i]) {
			r := rows[id]
			if r == nil {
				slots[i].ID = id
			} else if r.StreamID == stream.ID && r.Group == group && r.isOf(e) {
				slots[i] = Slot{id, r}
				break
			}
		}
	}
	return slots, nil
}

func (r *Row) isOf(e *match.Event) bool {
	if r.Sequence > 0 {
		return r.Partition == e.Partition && r.Sequence == e.Sequence
	}
	return r.Key == e.Key || r.IsErased
}

// FindRows returns the rows of those events that have one.
func (t *Table) FindRows(ctx context.Context, stream *Stream, group string, events []*match.Event) (rows []*Row, err error) {
	slots, err := t.FindSlots(ctx, stream, group, events)
	for _, slot := range slots {
		if slot.Row != nil {
			rows = append(rows, slot.Row)
		}
	}
	return rows, err
}

// Stopping is a running job that somebody has asked to cancel.
type Stopping struct {
	ID  string
	Key string // the unique key that it had, or ""
}

// ListStopping returns a stream's jobs that are being cancelled.
func (t *Table) ListStopping(ctx context.Context, streamID string) (jobs []Stopping, err error) {
	scan := func(rows Rows, s *Stopping) error { return rows.Scan(&s.ID, &s.Key) }
	err = t.run(ctx, t.pool, Reading, readInto(t.newStatement("list_stopping", streamID), &jobs, scan))
	return jobs, err
}

// HasStoppingTwin reports whether a twin of r is still running although it has been cancelled. Such a twin gave up its
// key before r could take it, and never starts again, so an answer of false stays true.
func (t *Table) HasStoppingTwin(ctx context.Context, r *Row) (bool, error) {
	if !r.IsUnique {
		return false, nil
	}
	jobs, err := t.ListStopping(ctx, r.StreamID)
	key := r.wantedKey()
	return slices.ContainsFunc(jobs, func(s Stopping) bool { return s.Key == key }), err
}

// ListDue returns up to limit of a stream's jobs that were due before a time, oldest first, starting behind the row
// after, which may be nil. Of the cancelled jobs, it lists only those whose events have yet to be skipped.
func (t *Table) ListDue(ctx context.Context, streamID, status string, after *Row, before time.Time, limit int) ([]*Row, error) {
	name := "list_due"
	if status == Cancelled {
		name = "list_due_cancelled"
	}
	if after == nil {
		after = &Row{RunAt: math.MinInt64}
	}
	return t.readRows(ctx, t.pool, State, name, streamID, status, after.RunAt, after.ID, before.UnixMicro(), limit)
}
