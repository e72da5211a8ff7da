package mysqlstore

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Read implements [rheo.Store].
func (m *mysqlStore) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	s, err := m.readStream(ctx, r.Stream)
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
	for e, err := range s.walkEvents(ctx, m.pool, plan, chooseIndexes(&plan)) {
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

// chooseIndexes returns the indexes from which the server may choose. All of them begin with the stream, so its estimates often make a
// wrong one look as good as the right one.
func chooseIndexes(plan *storekit.QueryPlan) string {
	countValues := func(field string) int {
		for _, p := range plan.Where {
			if p.Field == field && (p.Op == "=" || p.Op == "in") {
				return len(p.Values)
			}
		}
		return 0
	}
	switch {
	case countValues("id") > 0:
		return "by_id"
	case countValues("key") > 0:
		return "by_key"
	case plan.Request.ByTime:
		return "by_time"
	case !plan.Since.IsZero() || !plan.Before.IsZero():
		return "PRIMARY, by_time"
	}
	return "PRIMARY"
}

// walkEvents yields the events that may be in the result of a query, in its order. The caller compares them with the conditions.
func (s *stream) walkEvents(ctx context.Context, q *session, plan storekit.QueryPlan, indexes string) iter.Seq2[*rheo.Event, error] {
	const maxChunk = 1024
	return func(yield func(*rheo.Event, error) bool) {
		if len(plan.Partitions) == 0 || plan.After >= plan.Until {
			return
		}
		r, where := plan.Request, translateQuery(&plan)
		for size := min(r.Limit+1, maxChunk); ; size = min(4*size, maxChunk) {
			order, following := translateOrder(&r)
			events, err := queryRows(ctx, q, s.scanEvent, "query", s.id, newClause(indexes), newClause("$1 AND ($2)", where, following), order, size)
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
