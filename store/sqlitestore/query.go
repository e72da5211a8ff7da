package sqlitestore

import (
	"context"
	"iter"
	"math"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Read implements [rheo.Store].
func (s *sqliteStore) Read(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	st, err := s.readSameStream(ctx, r.Stream, r.StreamID)
	if err != nil {
		return nil, err
	}
	if r.Partition >= st.config.Partitions {
		return nil, storekit.ErrNoStream // it had more partitions before it was deleted
	}
	return st.read(ctx, s.session, r.Partition, r.After, maxSequence, r.Limit)
}

// Query implements [rheo.Store].
func (s *sqliteStore) Query(ctx context.Context, r store.QueryRequest) (events []rheo.Event, more bool, err error) {
	st, err := s.readStream(ctx, r.Stream)
	if err != nil {
		return nil, false, err
	}
	plan := storekit.PlanQuery(r, st.config.Partitions)
	src := &source{stream: st, session: s.session, condition: newCondition(&plan), chunkSize: maxChunk}
	if src.byKey = st.config.IndexKeys && plan.Keys() != nil; src.byKey {
		src.condition.add("stream_id = ?", st.id)
	}
	if r.ByTime {
		return src.queryByTime(ctx, &plan)
	}
	if src.partitions, err = st.readPartitions(ctx, s.session); err != nil {
		return nil, false, err
	}
	if len(src.partitions) == 0 { // it was deleted a moment ago
		return nil, false, storekit.ErrNoStream
	}
	if err := src.limitPlaces(ctx, &plan); err != nil {
		return nil, false, err
	}
	return storekit.Query(ctx, src, r, st.config.Partitions)
}

// source implements [storekit.Source] for one query.
type source struct {
	stream     *stream
	session    *session
	condition  *condition
	byKey      bool             // whether it uses the index by key
	chunkSize  int              // the number of events that Walk reads with one statement
	partitions []partition      // only for queries that are not by time
	limits     map[int]interval // by partition, where the events of the wanted time are; nil if that is not known
}

// interval has a first and a last sequence.
type interval struct{ first, last int64 }

// limitPlaces finds the events of the wanted time in the index by timestamp, if they are few.
func (s *source) limitPlaces(ctx context.Context, plan *storekit.QueryPlan) error {
	if s.byKey || plan.Since.IsZero() && plan.Before.IsZero() {
		return nil
	}
	since, before := int64(math.MinInt64), int64(math.MaxInt64)
	if !plan.Since.IsZero() {
		since = plan.Since.UnixMicro()
	}
	if !plan.Before.IsZero() {
		before = plan.Before.UnixMicro()
	}
	const few = 10_000
	limits, events := make(map[int]interval), 0
	var first, last int64
	var count int
	err := s.session.queryRows(ctx, "places-between", []any{&first, &last, &count}, func() error {
		partition, sequence := s.stream.splitPlace(first)
		limits[partition] = interval{sequence, last & maxSequence}
		events += count
		return nil
	}, s.stream.id, since, before, few+1)
	if events <= few {
		s.limits = limits
	}
	return err
}

func (s *source) Last(_ context.Context, partition int) (int64, error) {
	return s.partitions[partition].last, nil
}

func (s *source) Locate(ctx context.Context, partition int, id string) (sequence int64, ok bool, err error) {
	var place int64
	_, err = s.session.queryRow(ctx, "place-of-id", []any{&place}, id, s.stream.logOf(partition))
	return place & maxSequence, true, err
}

// maxChunk is the largest number of events that a query reads with one statement. Between two statements it holds no lock: a long read
// would keep SQLite from reusing the write-ahead log.
const maxChunk = 500

func (s *source) Walk(ctx context.Context, partition int, first, last int64, descending bool) iter.Seq2[*rheo.Event, error] {
	if s.partitions != nil {
		first = max(first, s.partitions[partition].first) // the table may have earlier events that only a group needs
	}
	if s.limits != nil {
		limit := s.limits[partition] // if there is none, nothing remains
		first, last = max(first, limit.first), min(last, limit.last)
	}
	where := "place BETWEEN ? AND ?" + s.condition.text.String() + " ORDER BY place"
	if descending {
		where += " DESC"
	}
	return func(yield func(*rheo.Event, error) bool) {
		for first <= last {
			args := append([]any{s.stream.placeOf(partition, first), s.stream.placeOf(partition, last)}, s.condition.args...)
			events, err := s.readChunk(ctx, where, args, s.chunkSize)
			if err != nil {
				yield(nil, err)
				return
			}
			for i := range events {
				if !yield(&events[i], nil) {
					return
				}
			}
			if len(events) < s.chunkSize {
				return
			}
			if end := events[len(events)-1].Sequence; descending {
				last = end - 1
			} else {
				first = end + 1
			}
		}
	}
}

// readChunk reads up to limit events. The text where ends with ORDER BY.
func (s *source) readChunk(ctx context.Context, where string, args []any, limit int) ([]rheo.Event, error) {
	statement := "events"
	if s.byKey {
		statement = "events-by-key"
	}
	reader := newEventReader(s.stream)
	var events []rheo.Event
	err := s.session.queryText(ctx, s.session.texts[statement]+" "+where+" LIMIT ?", reader.dest, func() error {
		e, err := reader.decode()
		events = append(events, e)
		return err
	}, append(args, limit)...)
	return events, err
}

// queryByTime follows the index by timestamp.
func (s *source) queryByTime(ctx context.Context, plan *storekit.QueryPlan) (events []rheo.Event, more bool, err error) {
	s.limitPartitions(plan)
	r := plan.Request
	size := min(max(r.Limit+1, maxChunk/4), maxChunk)
	for {
		chunk, err := s.readNextByTime(ctx, &r, size)
		if err != nil {
			return nil, false, err
		}
		for i := range chunk {
			if chunk[i].Payload == nil || !plan.Match(&chunk[i]) {
				continue
			}
			if len(events) == r.Limit {
				return events, true, nil
			}
			events = append(events, chunk[i])
		}
		if len(chunk) < size {
			return events, false, nil
		}
		last := &chunk[len(chunk)-1]
		r.AfterTime, r.AfterPartition, r.AfterSequence = last.Timestamp, last.Partition, last.Sequence
		size = maxChunk
	}
}

// limitPartitions adds the partitions and sequences of the plan to the condition.
func (s *source) limitPartitions(plan *storekit.QueryPlan) {
	if len(plan.Partitions) < s.stream.config.Partitions {
		logs := make([]any, len(plan.Partitions))
		for i, p := range plan.Partitions {
			logs[i] = s.stream.logOf(p)
		}
		s.condition.add("log IN ("+listPlaceholders(len(logs))+")", logs...)
	}
	if plan.After > 0 {
		s.condition.add("place & ? > ?", maxSequence, plan.After)
	}
	if plan.Until < math.MaxInt64 {
		s.condition.add("place & ? <= ?", maxSequence, plan.Until)
	}
}

// readNextByTime reads the events that follow the last one of the page before.
func (s *source) readNextByTime(ctx context.Context, r *store.QueryRequest, limit int) ([]rheo.Event, error) {
	where := "stream_id = ?" + s.condition.text.String()
	args := append([]any{s.stream.id}, s.condition.args...)
	compare, direction := ">", ""
	if r.Descending {
		compare, direction = "<", " DESC"
	}
	if r.AfterSequence > 0 {
		where += " AND (timestamp, place) " + compare + " (?, ?)"
		args = append(args, r.AfterTime.UnixMicro(), s.stream.placeOf(r.AfterPartition, r.AfterSequence))
	}
	return s.readChunk(ctx, where+" ORDER BY timestamp"+direction+", place"+direction, args, limit)
}
