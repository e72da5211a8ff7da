package sqlitestore

import (
	"context"
	"errors"
	"iter"
	"math"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/storequery"
	"github.com/rheo-go/rheo/store"
)

// A query walks through the partitions, or along the timestamp index, in chunks. SQLite evaluates some of the
// conditions (query_where.go), and Go rechecks all of them.

// Read implements [rheo.Store].
func (s *sqliteStore) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	st, err := s.readSameStream(ctx, r.Stream, r.StreamID)
	if err != nil {
		return nil, err
	}
	if r.Partition >= st.config.Partitions {
		return nil, storeparts.ErrNoStream // the stream was recreated with fewer partitions
	}
	if store.AllowsShortPage(ctx) && r.After < maxSequence {
		src := &source{stream: st, session: s.session, omitsPayloads: storeparts.MayOmitPayloads(ctx)}
		places := []any{st.placeOf(r.Partition, r.After), st.placeOf(r.Partition, maxSequence)}
		events, _, err := src.readChunk(ctx, "place > ? AND place <= ? AND payload <> '' ORDER BY place", places, r.Limit)
		return events, err
	}
	return st.read(ctx, s.session, r.Partition, r.After, maxSequence, r.Limit)
}

// Query implements [rheo.Store].
func (s *sqliteStore) Query(ctx context.Context, r store.QueryRequest) (events []rheo.Event, more bool, err error) {
	st, err := s.readStream(ctx, r.Stream)
	if err != nil {
		return nil, false, err
	}
	return searchLog{s, st}.Query(ctx, r, nil)
}

// Query implements [rheo.SearchLog].
func (l searchLog) Query(ctx context.Context, r store.QueryRequest, within map[int]store.Range) (events []rheo.Event, more bool, err error) {
	st := l.stream
	plan := storequery.PlanSearch(r, st.config.Partitions, within)
	src := &source{stream: st, session: l.db.session, condition: newCondition(&plan), chunkSize: min(max(r.Limit+1, minChunk), maxChunk)}
	src.byKey = st.config.IndexKeys && plan.Keys() != nil
	if src.byKey {
		src.condition.add("stream_id = ?", st.id)
	}
	if r.ByTime && within == nil {
		return src.queryByTime(ctx, &plan)
	}
	if src.partitions, err = l.readPartitions(ctx); err != nil {
		return nil, false, err
	}
	return plan.Walk(ctx, src)
}

// source implements [storekit.Source] for one query.
type source struct {
	stream     *stream
	session    *session
	condition  *condition
	byKey      bool        // use the key index
	chunkSize  int         // events per statement
	partitions []partition // nil unless the query walks through the partitions

	omitsPayloads bool
}

func (s *source) Last(_ context.Context, partition int) (int64, error) {
	return s.partitions[partition].last, nil
}

func (s *source) Locate(ctx context.Context, partition int, id string) (sequence int64, ok bool, err error) {
	var place int64
	_, err = s.session.queryRow(ctx, "place-of-id", []any{&place}, id, s.stream.logOf(partition))
	return place & maxSequence, true, err
}

// Bounds on the number of events that a query reads per statement. A query holds no lock between statements, because a
// long read would keep SQLite from reusing the write-ahead log.
const (
	minChunk = 64
	maxChunk = 500
)

func (s *source) Walk(ctx context.Context, partition int, first, last int64, descending bool) iter.Seq2[*rheo.Event, error] {
	if s.partitions != nil {
		// Skip trimmed events that are only retained for a group.
		first = max(first, s.partitions[partition].first)
	}
	where := "place BETWEEN ? AND ?" + s.condition.text.String() + " ORDER BY place"
	if descending {
		where += " DESC"
	}
	return func(yield func(*rheo.Event, error) bool) {
		for first <= last {
			args := append([]any{s.stream.placeOf(partition, first), s.stream.placeOf(partition, last)}, s.condition.args...)
			events, more, err := s.readChunk(ctx, where, args, s.chunkSize)
			if err != nil {
				yield(nil, err)
				return
			}
			for i := range events {
				if !yield(&events[i], nil) {
					return
				}
			}
			if !more {
				return
			}
			end := events[len(events)-1].Sequence
			if descending {
				last = end - 1
			} else {
				first = end + 1
			}
		}
	}
}

// readChunk reads up to limit events, and stops early once it has a page's worth of bytes. The where text must end with
// an ORDER BY clause.
func (s *source) readChunk(ctx context.Context, where string, args []any, limit int) (events []rheo.Event, more bool, err error) {
	statement := "events"
	switch {
	case s.byKey:
		statement = "events-by-key"
	case s.omitsPayloads:
		statement = "events-without-payload"
	}
	reader := newEventReader(s.stream)
	var size storequery.PageSize
	err = s.session.queryText(ctx, s.session.texts[statement]+" "+where+" LIMIT ?", reader.dest, func() error {
		e, err := reader.decode()
		events = append(events, e)
		size.Add(&e)
		if err == nil && size.IsFull() {
			return errPageFull
		}
		return err
	}, append(args, limit)...)
	if errors.Is(err, errPageFull) {
		return events, true, nil
	}
	return events, len(events) == limit, err
}

func (s *source) queryByTime(ctx context.Context, plan *storequery.QueryPlan) (events []rheo.Event, more bool, err error) {
	s.limitPartitions(plan)
	r := plan.Request
	page := plan.NewPage()
	for size := s.chunkSize; ; size = maxChunk {
		chunk, hasNext, err := s.readNextByTime(ctx, &r, size)
		if err != nil {
			return nil, false, err
		}
		for i := range chunk {
			isWanted, err := page.Wants(ctx, &chunk[i])
			if err != nil {
				return nil, false, err
			}
			if isWanted {
				page.Add(chunk[i])
			}
		}
		if page.HasMore() || !hasNext {
			events, more = page.Finish()
			return events, more, nil
		}
		last := &chunk[len(chunk)-1]
		r.AfterTime = last.Timestamp
		r.AfterPartition = last.Partition
		r.AfterSequence = last.Sequence
	}
}

func (s *source) limitPartitions(plan *storequery.QueryPlan) {
	if len(plan.Partitions) < s.stream.config.Partitions {
		logs := make([]any, len(plan.Partitions))
		for i, p := range plan.Partitions {
			logs[i] = s.stream.logOf(p)
		}
		s.condition.add("log IN ("+listPlaceholders(len(logs))+")", logs...)
	}
	if plan.After > 0 {
		s.condition.add("place & ? > ?", int64(maxSequence), plan.After)
	}
	if plan.Until < math.MaxInt64 {
		s.condition.add("place & ? <= ?", int64(maxSequence), plan.Until)
	}
}

// readNextByTime reads the events after the position in r's After fields.
func (s *source) readNextByTime(ctx context.Context, r *store.QueryRequest, limit int) (events []rheo.Event, more bool, err error) {
	where := "stream_id = ?" + s.condition.text.String()
	args := append([]any{s.stream.id}, s.condition.args...)
	compare := ">"
	direction := ""
	if r.Descending {
		compare = "<"
		direction = " DESC"
	}
	if r.AfterSequence > 0 {
		where += " AND (timestamp, place) " + compare + " (?, ?)"
		args = append(args, r.AfterTime.UnixMicro(), s.stream.placeOf(r.AfterPartition, r.AfterSequence))
	}
	return s.readChunk(ctx, where+" ORDER BY timestamp"+direction+", place"+direction, args, limit)
}
