package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"iter"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// A query reads events in chunks and filters them in Go, because the server evaluates only some of the conditions
// (query_where.go).

// Read implements [rheo.Store].
func (m *mysqlStore) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	s, err := m.readSameStream(ctx, r.Stream, r.StreamID)
	if err != nil {
		return nil, err
	}
	if store.AllowsShortPage(ctx) {
		statement := "query"
		if storeparts.MayOmitPayloads(ctx) {
			statement = "query-without-payload"
		}
		events, _, err := s.queryPage(ctx, m.pool, statement, s.id, m.throughIndex("PRIMARY"),
			newClause("part = $1 AND seq > $2", r.Partition, r.After), newClause("seq"), r.Limit)
		return events, err
	}
	events, err := queryRows(ctx, m.pool, s.scanEvent, "read", s.id, r.Partition, r.After, r.Limit)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(events, func(a, b rheo.Event) int { return cmp.Compare(a.Sequence, b.Sequence) })
	return events[:min(len(events), r.Limit)], nil
}

// Query implements [rheo.Store].
func (m *mysqlStore) Query(ctx context.Context, r store.QueryRequest) (events []rheo.Event, more bool, err error) {
	s, err := m.readStream(ctx, r.Stream)
	if err != nil {
		return nil, false, err
	}
	return searchLog{m, s}.Query(ctx, r, nil)
}

// Query implements [rheo.SearchLog].
func (l searchLog) Query(ctx context.Context, r store.QueryRequest, within map[int]store.Range) (events []rheo.Event, more bool, err error) {
	plan := storequery.PlanSearch(r, l.stream.partitions, within)
	source, err := l.db.chooseSource(ctx, l.stream, &plan)
	if err != nil {
		return nil, false, err
	}
	page := plan.NewPage()
	for e, err := range l.stream.walkEvents(ctx, l.db.pool, "query", plan, source) {
		if err != nil {
			return nil, false, explainTimeout(err)
		}
		isWanted, err := page.Wants(ctx, e)
		if err != nil {
			return nil, false, err
		}
		if isWanted {
			page.Add(*e)
		}
		if page.HasMore() {
			break
		}
	}
	events, more = page.Finish()
	return events, more, nil
}

// queryPage is like queryRows for events, but discards further rows once it has a page's worth of bytes. If isFull is
// true, it may have discarded some.
func (s *stream) queryPage(ctx context.Context, q *session, name string, args ...any) (events []rheo.Event, isFull bool, err error) {
	var size storequery.PageSize
	var current *sql.Rows // detects a retry of the statement, which restarts the page
	events, err = queryRows(ctx, q, func(rows *sql.Rows, e *rheo.Event) error {
		if rows != current {
			current = rows
			size = storequery.PageSize{}
		}
		if size.IsFull() {
			return nil
		}
		err := s.scanEvent(rows, e)
		size.Add(e)
		return err
	}, name, args...)
	events = slices.DeleteFunc(events, func(e rheo.Event) bool { return e.Sequence == 0 })
	return events, len(events) > 0 && size.IsFull(), err
}

// chooseSource picks the table and indexes for a query. The choice can't be left to the server: every index starts with
// the stream ID, so its estimates often make the wrong index look as good as the right one.
func (m *mysqlStore) chooseSource(ctx context.Context, s *stream, plan *storequery.QueryPlan) (clause, error) {
	switch {
	case slices.ContainsFunc(plan.Where, func(p store.Predicate) bool { return p.Field == "id" && (p.Op == "=" || p.Op == "in") }):
		return m.throughIndex("by_id"), nil
	case s.indexKeys && plan.Keys() != nil && len(plan.Keys()) <= maxMatchedKeys:
		return m.newStatement("through-keys"), nil
	case plan.Within == nil && (plan.Request.ByTime || !plan.Since.IsZero() || !plan.Before.IsZero()):
		return m.chooseSourceForTime(ctx, s, plan)
	}
	return m.throughIndex("PRIMARY"), nil
}

// chooseSourceForTime uses the by_time index if the user has created it. The schema omits that index because it slows
// down every append.
func (m *mysqlStore) chooseSourceForTime(ctx context.Context, s *stream, plan *storequery.QueryPlan) (clause, error) {
	hasIndex, err := m.hasTimeIndex(ctx)
	if err != nil || !hasIndex {
		return m.throughIndex("PRIMARY"), err
	}
	if plan.Request.ByTime {
		return m.throughIndex("by_time"), nil
	}
	const few = 10_000 // the server has to sort this many rows for every page
	count, err := queryRows(ctx, m.pool, scanNumber, "count-by-time", s.id, matchTime(plan), few+1)
	if err != nil || count[0] <= few {
		return m.throughIndex("by_time"), err
	}
	return m.throughIndex("PRIMARY, by_time"), nil
}

func (m *mysqlStore) hasTimeIndex(ctx context.Context) (bool, error) {
	columns, err := queryRows(ctx, m.pool, func(*sql.Rows, *struct{}) error { return nil }, "show-time-index")
	return len(columns) > 0, err
}

func (m *mysqlStore) throughIndex(names string) clause {
	return m.newStatement("through-index", newClause(names))
}

// walkEvents yields a query's candidate events in order. The caller must still check each against the conditions.
func (s *stream) walkEvents(ctx context.Context, q *session, statement string, plan storequery.QueryPlan, source clause) iter.Seq2[*rheo.Event, error] {
	const maxChunk = 4096
	return func(yield func(*rheo.Event, error) bool) {
		if len(plan.Partitions) == 0 || plan.After >= plan.Until {
			return
		}
		r := plan.Request
		where := translateQuery(&plan)
		for size := min(r.Limit+1, maxChunk); ; size = min(4*size, maxChunk) {
			order, following := translateOrder(&r)
			events, isFull, err := s.queryPage(ctx, q, statement, s.id, source, newClause("$1 AND ($2)", where, following), order, size)
			if err != nil {
				yield(nil, err)
				return
			}
			for i := range events {
				if !yield(&events[i], nil) {
					return
				}
			}
			if len(events) < size && !isFull {
				return
			}
			last := &events[len(events)-1]
			r.AfterTime = last.Timestamp
			r.AfterPartition = last.Partition
			r.AfterSequence = last.Sequence
		}
	}
}
