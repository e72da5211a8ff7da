package jobtable

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/match"
)

// This file reads rows by their IDs and by their events, and lists those that a table's consumer looks after.

func (t *Table) readRows(ctx context.Context, conn Conn, detail Detail, name string, args ...any) ([]*Row, error) {
	return t.queryRows(ctx, conn, detail, t.newStatement(name, args...))
}

func (t *Table) queryRows(ctx context.Context, conn Conn, detail Detail, query Statement) (found []*Row, err error) {
	scan := func(rows Rows, r **Row) error {
		*r = &Row{Table: t}
		return (*r).scan(rows, detail)
	}
	err = t.run(ctx, conn, Reading, readInto(query, &found, scan))
	return found, err
}

// Find returns the rows that have the IDs, whichever stream they belong to.
func (t *Table) Find(ctx context.Context, detail Detail, ids ...string) (map[string]*Row, error) {
	name := []string{
		State: "find", WithMetadata: "find_with_metadata", WithArgs: "find_with_args", WithProgress: "find_with_progress",
		WithShortResult: "find_with_short_result", Whole: "find_whole",
	}[detail]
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

// ListAll returns all of a group's rows that conn sees. It has no limit, because it is for users' tests.
func (t *Table) ListAll(ctx context.Context, conn Conn, stream *Stream, group string) ([]*Row, error) {
	return t.readRows(ctx, conn, Whole, "list_all", stream.ID, group)
}

// HasRow reports whether tx sees a row with the ID, and locks nothing.
func (t *Table) HasRow(ctx context.Context, tx Tx, id string) (bool, error) {
	rows, err := t.readRows(ctx, tx, State, "find", id)
	return len(rows) > 0, err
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
	// IsDuplicate is true for an occurrence of a periodic job that has its row in another class. It needs a stream from
	// [Conn.FindStream].
	IsDuplicate bool
}

// FindSlots returns a slot for each event. The usual ID may be taken by another group, store or event, because a stream
// can have an ID in several partitions, and accepts it again after retention. The job's ID then gets a suffix with the
// event's position, which a scheduled event doesn't have.
func (t *Table) FindSlots(ctx context.Context, stream *Stream, group string, events []*match.Event) ([]Slot, error) {
	slots := make([]Slot, len(events))
	candidates := make([][]string, len(events))
	var ids []string
	detail := State
	for i, e := range events {
		if isOccurrence(e.ID) && !isPeriodic(e) {
			detail = WithArgs // for isInOtherClass
		}
		id := stream.JobID(e.ID)
		candidates[i] = []string{id}
		if e.Sequence > 0 {
			second := id + formatSuffix(group, e.Partition, e.Sequence)
			candidates[i] = append(candidates[i], second, second+"/"+stream.ID)
		}
		ids = append(ids, candidates[i]...)
	}
	rows, err := t.Find(ctx, detail, ids...)
	if err != nil {
		return nil, err
	}
	for i, e := range events {
		for _, id := range slices.Backward(candidates[i]) {
			r := rows[id]
			if r == nil {
				slots[i].ID = id
			} else if r.StreamID == stream.ID && r.Group == group && r.isOf(e) {
				slots[i] = Slot{ID: id, Row: r}
				break
			} else if r.Group == group && r.isInOtherClass(stream, e) {
				slots[i].IsDuplicate = true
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

// FindAdded returns the rows that jobs have got since they were found without one.
func FindAdded(ctx context.Context, rowless []*Row) (added []*Row, err error) {
	for _, old := range rowless {
		rows, err := old.Table.Find(ctx, State, old.ID)
		if err != nil {
			return nil, err
		}
		r := rows[old.ID]
		if r != nil && r.isAddedFor(old) {
			added = append(added, r)
		}
	}
	return added, nil
}

func (r *Row) isAddedFor(rowless *Row) bool {
	e := rowless.Event(1)
	switch {
	case r.Group != rowless.Group:
		return false
	case r.StreamID != rowless.StreamID:
		return r.isInOtherClass(&Stream{ID: rowless.StreamID, QueueID: rowless.queueID}, &e)
	case rowless.Sequence == 0: // it was scheduled
		return r.Type == e.Type && r.Key == e.Key
	}
	return r.isOf(&e)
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

// ListStopping returns the jobs of all streams that are being cancelled.
func (t *Table) ListStopping(ctx context.Context) (jobs []Stopping, err error) {
	scan := func(rows Rows, s *Stopping) error { return rows.Scan(&s.ID, &s.Key) }
	err = t.run(ctx, t.pool, Reading, readInto(t.newStatement("list_stopping"), &jobs, scan))
	return jobs, err
}

// HasStoppingTwin reports whether a twin of r is still running although it has been cancelled. Such a twin gave up its
// key before r could take it, and never starts again, so an answer of false stays true.
func (t *Table) HasStoppingTwin(ctx context.Context, r *Row) (bool, error) {
	if !r.IsUnique {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, MaxCallTime)
	defer cancel()
	jobs, err := t.ListStopping(ctx)
	key := r.wantedKey()
	return slices.ContainsFunc(jobs, func(s Stopping) bool { return s.Key == key }), err
}

// Survey is a kind of row that [Table.Survey] looks for.
type Survey string

// The time of a finished job is its UpdatedAt, and that of any other its RunAt.
const (
	SurveyWaiting  Survey = "survey_waiting"
	SurveyRunning  Survey = "survey_running"
	SurveyDue      Survey = "survey_due"      // the jobs whose events have yet to end
	SurveyFinished Survey = "survey_finished" // the jobs that RemovePage would consider once they are old
)

// Survey returns the earliest time for each of the streams that has such rows. It takes one statement for any number of them.
func (t *Table) Survey(ctx context.Context, kind Survey, streamIDs []string) (map[string]time.Time, error) {
	type probe struct {
		streamID string
		earliest *int64
	}
	var probes []probe
	scan := func(rows Rows, p *probe) error { return rows.Scan(&p.streamID, &p.earliest) }
	list, _ := json.Marshal(streamIDs) // strings can always be encoded
	err := t.run(ctx, t.pool, Reading, readInto(t.newStatement(string(kind), string(list)), &probes, scan))
	earliest := make(map[string]time.Time)
	for _, p := range probes {
		known, isKnown := earliest[p.streamID]
		if p.earliest != nil && (!isKnown || *p.earliest < known.UnixMicro()) {
			earliest[p.streamID] = time.UnixMicro(*p.earliest)
		}
	}
	return earliest, err
}

// Sweep is a cursor that goes round a stream's jobs of one status, oldest first. Of the cancelled jobs, it visits only
// those whose events have yet to be skipped.
type Sweep struct {
	StreamID, Status string
	// DueBefore leaves out the jobs that are due at this time or later, unless it is zero.
	DueBefore time.Time
	after     *Cursor // nil at the beginning
}

// IsAtStart reports whether the sweep's last page was the end of a round.
func (s *Sweep) IsAtStart() bool { return s.after == nil }

// AdvanceSweeps returns the next page of each sweep. No two of them may have the same stream and status.
func (t *Table) AdvanceSweeps(ctx context.Context, pageSize int, sweeps []*Sweep) (pages [][]*Row, err error) {
	for some := range slices.Chunk(sweeps, ListSize) {
		queries := slices.Repeat([]Statement{t.listNextPage(new(Sweep), 0)}, padSize(len(some)))
		for i, s := range some {
			queries[i] = t.listNextPage(s, pageSize)
		}
		rows, err := t.queryRows(ctx, t.pool, State, t.unite(queries))
		if err != nil {
			return nil, err
		}
		for _, s := range some {
			page := selectPage(rows, s.StreamID, s.Status)
			pages = append(pages, page)
			s.after = nil
			if len(page) == pageSize {
				last := slices.MaxFunc(page, func(a, b *Row) int { return compareCursors(a.cursor(), b.cursor()) }).cursor()
				s.after = &last
			}
		}
	}
	return pages, nil
}

func (t *Table) listNextPage(s *Sweep, pageSize int) Statement {
	name := "list_due"
	if s.Status == Cancelled {
		name = "list_due_cancelled"
	}
	after := cmp.Or(s.after, &Cursor{RunAt: math.MinInt64})
	before := cmp.Or(s.DueBefore, time.UnixMicro(math.MaxInt64))
	return t.newStatement(name, s.StreamID, s.Status, after.RunAt, after.ID, before.UnixMicro(), pageSize)
}

// selectPage returns the rows that one part of a union has found.
func selectPage(rows []*Row, streamID, status string) []*Row {
	return slices.DeleteFunc(slices.Clone(rows), func(r *Row) bool { return r.StreamID != streamID || r.Status != status })
}

func (r *Row) cursor() Cursor { return Cursor{RunAt: r.RunAt, ID: r.ID} }
