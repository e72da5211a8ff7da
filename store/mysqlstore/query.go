package mysqlstore

import (
	"cmp"
	"context"
	"database/sql"
	"iter"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Read implements [rheo.Store].
func (m *mysqlStore) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	s, err := m.readSameStream(ctx, r.Stream, r.StreamID)
	if err != nil {
		return nil, err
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
	plan := storekit.PlanQuery(r, s.partitions)
	source, err := m.chooseSource(ctx, s, &plan)
	if err != nil {
		return nil, false, err
	}
	for e, err := range s.walkEvents(ctx, m.pool, plan, source) {
		switch {
		case err != nil:
			return nil, false, err
		case !plan.Match(e):
		case len(events) == r.Limit:
			return events, true, nil
		default:
			events = append(events, *e)
		}
	}
	return events, false, nil
}

// chooseSource returns the table and the indexes that a query reads. All indexes begin with the stream, so the estimates of the server often
// make a wrong one look as good as the right one.
func (m *mysqlStore) chooseSource(ctx context.Context, s *stream, plan *storekit.QueryPlan) (clause, error) {
	switch {
	case slices.ContainsFunc(plan.Where, func(p store.Predicate) bool { return p.Field == "id" && (p.Op == "=" || p.Op == "in") }):
		return m.throughIndex("by_id"), nil
	case s.indexKeys && plan.Keys() != nil:
		return m.newStatement("through-keys"), nil
	case plan.Request.ByTime || !plan.Since.IsZero() || !plan.Before.IsZero():
		return m.chooseSourceForTime(ctx, s, plan)
	}
	return m.throughIndex("PRIMARY"), nil
}

// chooseSourceForTime uses the index by_time if you have created it. The schema leaves it out, because it slows down each append.
func (m *mysqlStore) chooseSourceForTime(ctx context.Context, s *stream, plan *storekit.QueryPlan) (clause, error) {
	columns, err := queryRows(ctx, m.pool, func(*sql.Rows, *struct{}) error { return nil }, "show-time-index")
	if err != nil || len(columns) == 0 {
		return m.throughIndex("PRIMARY"), err
	}
	if plan.Request.ByTime {
		return m.throughIndex("by_time"), nil
	}
	const few = 10_000 // the server sorts them for each page
	count, err := queryRows(ctx, m.pool, scanNumber, "count-by-time", s.id, matchTime(plan), few+1)
	if err != nil || count[0] <= few {
		return m.throughIndex("by_time"), err
	}
	return m.throughIndex("PRIMARY, by_time"), nil
}

func (m *mysqlStore) throughIndex(names string) clause {
	return m.newStatement("through-index", newClause(names))
}

// walkEvents yields the events that may be in the result of a query, in its order. The caller compares them with the conditions.
func (s *stream) walkEvents(ctx context.Context, q *session, plan storekit.QueryPlan, source clause) iter.Seq2[*rheo.Event, error] {
	const maxChunk = 1024
	return func(yield func(*rheo.Event, error) bool) {
		if len(plan.Partitions) == 0 || plan.After >= plan.Until {
			return
		}
		r, where := plan.Request, translateQuery(&plan)
		for size := min(r.Limit+1, maxChunk); ; size = min(4*size, maxChunk) {
			order, following := translateOrder(&r)
			events, err := queryRows(ctx, q, s.scanEvent, "query", s.id, source, newClause("$1 AND ($2)", where, following), order, size)
			if err != nil {
				yield(nil, err)
				return
			}
			for i := range events {
				if !yield(&events[i], nil) {
					return
				}
			}
			if len(events) < size {
				return
			}
			last := &events[size-1]
			r.AfterTime, r.AfterPartition, r.AfterSequence = last.Timestamp, last.Partition, last.Sequence
		}
	}
}
