package jobtable

import (
	"cmp"
	"context"
	"iter"
	"math"
	"slices"
	"strings"
)

// The indexes order the jobs of one stream, status and key by the time when they are due. A search reads the IDs from
// each such range, merges them, and then reads the rows that it is going to return.

// Source is the part of a table that belongs to one stream.
type Source struct {
	Table  *Table
	Stream *Stream
}

// mayHaveBatch relies on a batch being in one queue, whose name starts the IDs of its jobs.
func (s Source) mayHaveBatch(id string) bool {
	return IsText(id) && strings.HasPrefix(id, cmp.Or(s.Stream.ClassOf(), s.Stream.Name))
}

// Cursor is a job's place in the order of a search.
type Cursor struct {
	RunAt int64
	ID    string
}

func compareCursors(a, b Cursor) int {
	return cmp.Or(cmp.Compare(a.RunAt, b.RunAt), cmp.Compare(a.ID, b.ID))
}

// Search selects jobs by what the table can look up. An empty list selects all.
type Search struct {
	Sources  []Source
	IDs      []string // of jobs or their events
	Keys     []string
	Statuses []string
	BatchID  string // selects the members of that last job, unless it is empty
	// The jobs are due at or after Since, and precede Before. Both are optional.
	Since  *int64
	Before *Cursor
	Detail Detail
	// FirstPage is the size of the first page, after which pages grow. Default: the largest.
	FirstPage int
}

// indexRange is the jobs of one source and key that a search has yet to return.
type indexRange struct {
	Source
	key    string // "" for all keys
	read   []Cursor
	before Cursor
	isLast bool // there are no more than those in read
}

// Pages yields the jobs in pages, those that are due last first. A page may be empty.
func (s *Search) Pages(ctx context.Context) iter.Seq2[[]*Row, error] {
	return func(yield func([]*Row, error) bool) {
		ranges := s.listRanges()
		for size := min(cmp.Or(s.FirstPage, ListSize), ListSize); len(ranges) > 0; size = min(4*size, ListSize) {
			var rows []*Row
			picked, err := s.pickNext(ctx, ranges, size)
			if err == nil {
				rows, err = s.readPicked(ctx, picked)
			}
			if !yield(rows, err) || err != nil {
				return
			}
			ranges = slices.DeleteFunc(ranges, func(r *indexRange) bool { return r.isLast && len(r.read) == 0 })
		}
	}
}

func (s *Search) listRanges() (ranges []*indexRange) {
	keys := []string{""}
	if s.usesKeyIndex() {
		keys = slices.Compact(slices.Sorted(slices.Values(s.Keys)))
		keys = slices.DeleteFunc(keys, func(key string) bool { return !IsText(key) })
	}
	before := Cursor{RunAt: math.MaxInt64}
	if s.Before != nil {
		before = *s.Before
	}
	for _, source := range s.Sources {
		if s.BatchID != "" && !source.mayHaveBatch(s.BatchID) {
			continue
		}
		for _, key := range keys {
			ranges = append(ranges, &indexRange{Source: source, key: key, before: before})
		}
	}
	return ranges
}

// usesKeyIndex is false if the search includes jobs without a key, which aren't in that index.
func (s *Search) usesKeyIndex() bool {
	return len(s.IDs) == 0 && s.BatchID == "" && len(s.Keys) > 0 && !slices.Contains(s.Keys, "")
}

func (s *Search) listStatuses() []string {
	if len(s.Statuses) == 0 {
		return Statuses
	}
	return slices.Compact(slices.Sorted(slices.Values(s.Statuses)))
}

func (s *Search) since() int64 {
	if s.Since == nil {
		return math.MinInt64
	}
	return *s.Since
}

// pickNext takes the next jobs from the ranges. Their rows have only what Reread needs.
func (s *Search) pickNext(ctx context.Context, ranges []*indexRange, size int) (picked []*Row, err error) {
	for len(picked) < size {
		var latest *indexRange
		for _, r := range ranges {
			if len(r.read) == 0 && !r.isLast {
				if err := s.readRange(ctx, r, size); err != nil {
					return nil, err
				}
			}
			if len(r.read) > 0 && (latest == nil || compareCursors(r.read[0], latest.read[0]) > 0) {
				latest = r
			}
		}
		if latest == nil {
			break
		}
		picked = append(picked, &Row{Table: latest.Table, ID: latest.read[0].ID, StreamID: latest.Stream.ID, Stream: latest.Stream.Name})
		latest.read = latest.read[1:]
	}
	return picked, nil
}

// readRange reads all statuses in one statement, so that it can't miss a job that is moving from one to another.
func (s *Search) readRange(ctx context.Context, r *indexRange, size int) error {
	if len(s.IDs) > 0 {
		return s.readByID(ctx, r)
	}
	t := r.Table
	if s.BatchID != "" && size == ListSize { // each read sorts the batch, so a long search takes many IDs at a time
		size *= 50
	}
	var parts []Statement
	for _, status := range s.listStatuses() {
		parts = append(parts, s.newStatement("list", r, status, size))
	}
	if err := t.run(ctx, t.pool, Reading, readInto(t.unite(parts), &r.read, scanCursor)); err != nil {
		return err
	}
	slices.SortFunc(r.read, func(a, b Cursor) int { return compareCursors(b, a) })
	r.isLast = len(r.read) < size
	if !r.isLast {
		r.read = r.read[:size]
		r.before = r.read[size-1]
	}
	return nil
}

func scanCursor(rows Rows, c *Cursor) error { return rows.Scan(&c.ID, &c.RunAt) }

func (s *Search) newStatement(name string, r *indexRange, status string, limit int) Statement {
	args := []any{r.Stream.ID, status, s.since(), r.before.RunAt, r.before.ID, limit}
	if r.key != "" {
		name += "_of_key"
		args = append(args, Private(r.key))
	} else if s.BatchID != "" {
		name += "_of_batch"
		args = append(args, s.BatchID)
	}
	return r.Table.newStatement(name, args...)
}

func (s *Search) readByID(ctx context.Context, r *indexRange) error {
	t := r.Table
	found := make([][]Cursor, len(s.IDs))
	var statements []Statement
	for i, id := range s.IDs {
		if IsText(id) {
			id = r.Stream.JobID(id)
			statements = append(statements, readInto(t.newStatement("list_of_event", id, id+"$"), &found[i], scanCursor))
		}
	}
	for some := range slices.Chunk(statements, ListSize) {
		if err := t.run(ctx, t.pool, Reading, some...); err != nil {
			return err
		}
	}
	r.read = slices.DeleteFunc(slices.Concat(found...), func(c Cursor) bool { return c.RunAt < s.since() || compareCursors(c, r.before) >= 0 })
	slices.SortFunc(r.read, func(a, b Cursor) int { return compareCursors(b, a) })
	r.read = slices.Compact(r.read)
	r.isLast = true
	return nil
}

// readPicked leaves out the rows that have been removed or no longer match.
func (s *Search) readPicked(ctx context.Context, picked []*Row) ([]*Row, error) {
	rows, err := Reread(ctx, picked, s.Detail)
	return slices.DeleteFunc(rows, func(r *Row) bool { return !s.Selects(r) }), err
}

// Selects reports whether a row has one of the statuses, keys and IDs, and is in the batch.
func (s *Search) Selects(r *Row) bool {
	if s.BatchID != "" && (r.BatchID != s.BatchID || !r.IsMember()) {
		return false
	}
	allows := func(list []string, value string) bool { return len(list) == 0 || slices.Contains(list, value) }
	isWanted := func(id string) bool { return allows(s.IDs, id) }
	return allows(s.Statuses, r.Status) && allows(s.Keys, r.Key) && (isWanted(r.ID) || slices.ContainsFunc(r.ListEventIDs(), isWanted))
}

// CanCount reports whether the indexes alone tell which jobs match.
func (s *Search) CanCount() bool { return len(s.IDs) == 0 && (len(s.Keys) == 0 || s.usesKeyIndex()) }

// Count counts the jobs of each status up to limit. It requires CanCount.
func (s *Search) Count(ctx context.Context, limit int) (map[string]int, error) {
	totals := make(map[string]int)
	statuses := s.listStatuses()
	for _, r := range s.listRanges() {
		counts := make([][]int, len(statuses))
		var statements []Statement
		for i, status := range statuses {
			statements = append(statements, readInto(s.newStatement("count", r, status, limit-totals[status]), &counts[i], scanValue[int]))
		}
		if err := r.Table.run(ctx, r.Table.pool, Reading, statements...); err != nil {
			return nil, err
		}
		for i, status := range statuses {
			totals[status] += counts[i][0]
		}
	}
	return totals, nil
}
