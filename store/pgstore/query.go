package pgstore

import (
	"context"
	"fmt"
	"math"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Read implements [rheo.Store].
func (p *pgStore) Read(ctx context.Context, r store.ReadRequest) (events []rheo.Event, err error) {
	s, err := p.findSameStream(ctx, r.Stream, r.StreamID)
	if err != nil {
		return nil, err
	}
	err = p.readStream(ctx, s, func(batch *pgx.Batch) {
		events = nil
		batch.Queue(p.sql("read"), s.id, r.Partition, r.After, r.Limit).Query(readEvents(s.name, &events))
	})
	return events, err
}

// Query implements [rheo.Store]. SQL cannot express every condition exactly as Rheo means it. So the database may return events
// that do not match, and Query leaves them out.
func (p *pgStore) Query(ctx context.Context, r store.QueryRequest) (events []rheo.Event, more bool, err error) {
	s, err := p.findStream(ctx, r.Stream)
	if err != nil {
		return nil, false, err
	}
	plan := storekit.PlanQuery(r, s.partitions)
	q := query{QueryPlan: plan, db: p, stream: s, where: translateQuery(&plan), byKey: s.indexKeys && plan.Keys() != nil}
	if r.ByTime {
		events, err = q.byTime(ctx)
	} else {
		events, err = q.bySequence(ctx)
	}
	if err != nil {
		return nil, false, err
	}
	if more = len(events) > r.Limit; more {
		events = events[:r.Limit]
	}
	return events, more, nil
}

// query is a query under way.
type query struct {
	storekit.QueryPlan
	db     *pgStore
	stream *stream
	where  where
	byKey  bool // whether it uses the index by key
}

// span is the part of a partition that is still to be read.
type span struct {
	partition   int
	first, last int64
}

// bySequence returns one event more than the limit, if there are so many. It reads one partition first, and then twice as many in
// each round trip: usually the first ones have enough events.
func (q *query) bySequence(ctx context.Context) (events []rheo.Event, err error) {
	var spans []span
	for _, partition := range q.Partitions {
		if first, last := q.Bounds(partition, math.MaxInt64); first <= last {
			spans = append(spans, span{partition, first, last})
		}
	}
	width := 1
	if q.byKey {
		width = len(spans) // most partitions have no event of the keys
	}
	for ; len(spans) > 0 && len(events) <= q.Request.Limit; width = min(2*width, len(spans)) {
		limit := q.Request.Limit + 1 - len(events)
		found, err := q.readSpans(ctx, spans[:min(width, len(spans))], limit)
		if err != nil {
			return nil, err
		}
		for _, page := range found {
			events = q.appendMatches(events, page)
			if len(page) == limit { // the partition may have more
				spans[0].continueAfter(page[limit-1].Sequence, q.Request.Descending)
				break
			}
			spans = spans[1:]
		}
	}
	return events, nil
}

func (s *span) continueAfter(sequence int64, descending bool) {
	if descending {
		s.last = sequence - 1
	} else {
		s.first = sequence + 1
	}
}

// appendMatches adds the events that match, up to one more than the limit.
func (q *query) appendMatches(events, found []rheo.Event) []rheo.Event {
	for i := range found {
		if len(events) <= q.Request.Limit && q.Match(&found[i]) {
			events = append(events, found[i])
		}
	}
	return events
}

// readSpans returns up to limit events of each span, in one round trip.
func (q *query) readSpans(ctx context.Context, spans []span, limit int) ([][]rheo.Event, error) {
	order := "e.sequence"
	if q.Request.Descending {
		order = "e.sequence DESC"
	}
	found := make([][]rheo.Event, len(spans))
	err := q.db.readStream(ctx, q.stream, func(batch *pgx.Batch) {
		for i, s := range spans {
			found[i] = nil
			w := q.where.clone()
			w.addCondition("e.partition = %s::integer AND e.sequence BETWEEN %s::bigint AND %s::bigint", s.partition, s.first, s.last)
			q.queueStatement(batch, &w, order, limit, &found[i])
		}
	})
	return found, err
}

// queueStatement queues the statement of the query with these conditions.
func (q *query) queueStatement(batch *pgx.Batch, w *where, order string, limit int, into *[]rheo.Event) {
	column := "e.stream_id"
	if q.byKey {
		column = "e.indexed_stream"
	}
	w.addCondition(column+" = %s::bigint AND e.payload IS NOT NULL", q.stream.id) // without a payload, an event was erased
	statement := fmt.Sprintf("%s WHERE %s ORDER BY %s LIMIT %s::bigint", q.db.sql("query"), w.sql, order, w.addArgument(limit))
	if strings.Contains(statement, "@>") { // with a limit, the payload index leaves out matches at random
		batch.Queue("SELECT set_config('gin_fuzzy_search_limit', '0', true)")
	}
	batch.Queue(statement, w.arguments...).Query(readEvents(q.stream.name, into))
}

// byTime returns one event more than the limit, if there are so many. The database sorts them.
func (q *query) byTime(ctx context.Context) (events []rheo.Event, err error) {
	order, follows := "e.ts, e.partition, e.sequence", ">"
	if q.Request.Descending {
		order, follows = "e.ts DESC, e.partition DESC, e.sequence DESC", "<"
	}
	last := rheo.Event{Timestamp: q.Request.AfterTime, Partition: q.Request.AfterPartition, Sequence: q.Request.AfterSequence}
	for {
		limit := q.Request.Limit + 1 - len(events)
		var found []rheo.Event
		err := q.db.readStream(ctx, q.stream, func(batch *pgx.Batch) {
			found = nil
			w := q.where.clone()
			w.addCondition("e.partition = ANY (%s::integer[]) AND e.sequence > %s::bigint AND e.sequence <= %s::bigint", q.Partitions, q.After, q.Until)
			if last.Sequence > 0 {
				w.addCondition("(e.ts, e.partition, e.sequence) "+follows+" (%s::timestamptz, %s::integer, %s::bigint)",
					last.Timestamp, last.Partition, last.Sequence)
			}
			q.queueStatement(batch, &w, order, limit, &found)
		})
		if err != nil {
			return nil, err
		}
		if events = q.appendMatches(events, found); len(found) < limit || len(events) > q.Request.Limit {
			return events, nil
		}
		last = found[len(found)-1]
	}
}
