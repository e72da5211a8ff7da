package pgstore

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// A query runs one statement per partition, or a single statement if it sorts by time. query_where.go translates the
// conditions as far as SQL can express them, and Go checks each returned event again. If that leaves the page short,
// the query continues reading. selectRanges also uses readSpans, to evaluate a group's filter.

// Read implements [rheo.Store].
func (p *pgStore) Read(ctx context.Context, r store.ReadRequest) (events []rheo.Event, err error) {
	s, err := p.findSameStream(ctx, r.Stream, r.StreamID)
	if err != nil {
		return nil, err
	}
	err = p.readStream(ctx, s, func(batch *pgx.Batch) {
		events = nil
		var size *storequery.PageSize
		if store.AllowsShortPage(ctx) {
			size = new(storequery.PageSize)
		}
		batch.Queue(p.sql("read"), s.id, r.Partition, r.After, r.Limit).Query(readPage(s.name, &events, size))
	})
	return events, err
}

// Query implements [rheo.Store].
func (p *pgStore) Query(ctx context.Context, r store.QueryRequest) (events []rheo.Event, more bool, err error) {
	s, err := p.findStream(ctx, r.Stream)
	if err != nil {
		return nil, false, err
	}
	return searchLog{p, s}.Query(ctx, r, nil)
}

// Query implements [rheo.SearchLog].
func (l searchLog) Query(ctx context.Context, r store.QueryRequest, within map[int]store.Range) (events []rheo.Event, more bool, err error) {
	plan := storequery.PlanSearch(r, l.stream.partitions, within)
	q := query{QueryPlan: plan, db: l.db, stream: l.stream, where: translateQuery(&plan), byKey: l.stream.indexKeys && plan.Keys() != nil}
	q.page = plan.NewPage()
	q.ids = findIDs(plan.Where)
	if r.ByTime {
		err = q.byTime(ctx)
	} else {
		err = q.bySequence(ctx)
	}
	if err != nil {
		return nil, false, explainTimeout(err)
	}
	events, more = q.page.Finish()
	return events, more, nil
}

// readPage is like readEvents, but drops the remaining rows once size is full. A nil size means no limit.
func readPage(stream string, into *[]rheo.Event, size *storequery.PageSize) func(pgx.Rows) error {
	if size == nil {
		return readEvents(stream, into)
	}
	return scanEvents(stream, func(e *rheo.Event) bool {
		if size.IsFull() {
			return false
		}
		size.Add(e)
		*into = append(*into, *e)
		return true
	})
}

type query struct {
	storequery.QueryPlan
	db     *pgStore
	stream *stream
	where  where
	byKey  bool     // use the key index
	ids    []string // if not nil, every result has one of these IDs
	page   *storequery.Page
}

// span is the part of a partition that remains to be read.
type span struct {
	partition   int
	first, last int64
}

func (q *query) listSpans() (spans []span) {
	for _, partition := range q.Partitions {
		if first, last := q.Bounds(partition, math.MaxInt64); first <= last {
			spans = append(spans, span{partition, first, last})
		}
	}
	return spans
}

// bySequence fills the page in partition and sequence order. The first few partitions usually have enough events, so it
// starts with one and doubles the number with each round trip.
func (q *query) bySequence(ctx context.Context) error {
	spans := q.listSpans()
	width := 1
	if q.byKey || len(q.ids) == 1 {
		width = len(spans) // most partitions will have no match, so read them all at once
	}
	for ; len(spans) > 0 && !q.page.IsComplete(); width = min(2*width, len(spans)) {
		limit := q.Request.Limit + 1 - q.page.Len()
		found, err := q.readSpans(ctx, spans[:min(width, len(spans))], limit)
		if err != nil {
			return err
		}
		var size storequery.PageSize
		for _, events := range found {
			if err := q.addMatches(ctx, events, &size); err != nil {
				return err
			}
			if len(events) == limit || size.IsFull() { // the partition may have more
				spans[0].continueAfter(events[len(events)-1].Sequence, q.Request.Descending)
				break
			}
			spans = spans[1:]
		}
	}
	return nil
}

func (s *span) continueAfter(sequence int64, descending bool) {
	if descending {
		s.last = sequence - 1
	} else {
		s.first = sequence + 1
	}
}

// addMatches adds the matching events to the page. size counts every event, matching or not.
func (q *query) addMatches(ctx context.Context, found []rheo.Event, size *storequery.PageSize) error {
	for i := range found {
		size.Add(&found[i])
		isWanted, err := q.page.Wants(ctx, &found[i])
		if err != nil {
			return err
		}
		if isWanted {
			q.page.Add(found[i])
		}
	}
	return nil
}

// readSpans returns up to limit events from each span, in one round trip. It stops at the page's byte limit.
func (q *query) readSpans(ctx context.Context, spans []span, limit int) ([][]rheo.Event, error) {
	order := "e.sequence"
	if q.Request.Descending {
		order = "e.sequence DESC"
	}
	found := make([][]rheo.Event, len(spans))
	err := q.db.readStream(ctx, q.stream, func(batch *pgx.Batch) {
		size := new(storequery.PageSize)
		if q.ids != nil {
			q.db.queueSettings(batch, txSettings{})
		}
		for i, s := range spans {
			found[i] = nil
			w := q.where.clone()
			w.addCondition("e.partition = %s::integer AND e.sequence BETWEEN %s::bigint AND %s::bigint", s.partition, s.first, s.last)
			q.queueStatement(batch, q.chooseSpanSource(&w, s), &w, order, limit).Query(readPage(q.stream.name, &found[i], size))
		}
	})
	return found, err
}

func (q *query) chooseSpanSource(w *where, s span) string {
	if q.ids == nil {
		return q.db.sql("query")
	}
	return strings.NewReplacer("$ids", w.addArgument(q.ids), "$stream", w.addArgument(q.stream.id), "$partition", w.addArgument(s.partition)).
		Replace(q.db.sql("query_ids"))
}

// findIDs returns the distinct IDs from the first "=" or "in" condition on the ID, or nil if there is none.
func findIDs(conditions []store.Predicate) (ids []string) {
	for _, p := range conditions {
		if p.Field != "id" || p.Op != "=" && p.Op != "in" {
			continue
		}
		for _, value := range p.Values {
			if id, ok := value.(string); ok {
				ids = append(ids, id)
			}
		}
		slices.Sort(ids)
		return slices.Compact(ids)
	}
	return nil
}

func (q *query) queueStatement(batch *pgx.Batch, from string, w *where, order string, limit int) *pgx.QueuedQuery {
	column := "e.stream_id"
	if q.byKey {
		column = "e.indexed_stream"
	}
	w.addCondition(column+" = %s::bigint AND e.payload IS NOT NULL", q.stream.id) // erased events have no payload
	statement := fmt.Sprintf("%s WHERE %s ORDER BY %s LIMIT %s::bigint", from, w.sql, order, w.addArgument(limit))
	if w.usesPayloadIndex() { // a fuzzy search limit would make the index drop matches at random
		batch.Queue(q.db.sql("set_local"), "gin_fuzzy_search_limit", "0")
	}
	return batch.Queue(statement, w.arguments...)
}

func (q *query) byTime(ctx context.Context) error {
	order := "e.ts, e.partition, e.sequence"
	follows := ">"
	if q.Request.Descending {
		order = "e.ts DESC, e.partition DESC, e.sequence DESC"
		follows = "<"
	}
	last := rheo.Event{Timestamp: q.Request.AfterTime, Partition: q.Request.AfterPartition, Sequence: q.Request.AfterSequence}
	for {
		limit := q.Request.Limit + 1 - q.page.Len()
		var found []rheo.Event
		err := q.db.readStream(ctx, q.stream, func(batch *pgx.Batch) {
			found = nil
			w := q.where.clone()
			from := q.chooseSource(batch, &w)
			if last.Sequence > 0 {
				w.addCondition("(e.ts, e.partition, e.sequence) "+follows+" (%s::timestamptz, %s::integer, %s::bigint)",
					last.Timestamp, last.Partition, last.Sequence)
			}
			q.queueStatement(batch, from, &w, order, limit).Query(readPage(q.stream.name, &found, new(storequery.PageSize)))
		})
		if err != nil {
			return err
		}
		var size storequery.PageSize
		if err := q.addMatches(ctx, found, &size); err != nil {
			return err
		}
		if q.page.HasMore() || len(found) < limit && !size.IsFull() {
			return nil
		}
		last = found[len(found)-1]
	}
}

// chooseSource returns the SELECT and FROM clauses for a query that sorts by time.
func (q *query) chooseSource(batch *pgx.Batch, w *where) string {
	if q.Within == nil {
		w.addCondition("e.partition = ANY (%s::integer[]) AND e.sequence > %s::bigint AND e.sequence <= %s::bigint", q.Partitions, q.After, q.Until)
		return q.db.sql("query")
	}
	var c blockColumns
	for _, s := range q.listSpans() {
		c.add(store.Block{Partition: s.partition, First: s.first, Last: s.last})
	}
	q.db.queueSettings(batch, txSettings{})
	return strings.NewReplacer(
		"$stream", w.addArgument(q.stream.id), "$partitions", w.addArgument(c.partitions), "$firsts", w.addArgument(c.firsts), "$lasts", w.addArgument(c.lasts),
	).Replace(q.db.sql("query_within"))
}
