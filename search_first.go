package rheo

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/search/marks"
	"github.com/rheo-go/rheo/store"
)

// This file finds each partition's first or last event within a time range, for retention and for resolving positions.

// findFirstUpTo returns each partition's first event within the time range, searching partition p no further than
// sequence number until[p]. Sequence is 0 for a partition without such an event.
func (s *Stream) findFirstUpTo(ctx context.Context, info *StreamInfo, until []int64, times marks.Times) ([]marks.Found, error) {
	return s.findFirst(ctx, info, until, times, false)
}

func (s *Stream) findLastUpTo(ctx context.Context, info *StreamInfo, until []int64, times marks.Times) ([]marks.Found, error) {
	return s.findFirst(ctx, info, until, times, true)
}

// findFirst searches forwards from the start of each partition p or, if isLast is set, backwards from until[p].
func (s *Stream) findFirst(ctx context.Context, info *StreamInfo, until []int64, times marks.Times, isLast bool) ([]marks.Found, error) {
	log, err := s.client.store.OpenLog(ctx, s.name)
	if err != nil {
		return nil, err
	}
	if log == nil {
		return s.queryFirst(ctx, info, until, times, isLast)
	}
	if err := checkSameStream(log, info); err != nil {
		return nil, err
	}
	wanted := make([]store.Block, len(until))
	for partition, last := range until {
		wanted[partition] = store.Block{Partition: partition, Last: last}
	}
	return marks.FindFirst(ctx, marks.Log{Marks: log, First: info.First, Last: info.Last}, wanted, times, isLast)
}

// queryFirst is the fallback for stores without time marks (see [Searcher]).
func (s *Stream) queryFirst(ctx context.Context, info *StreamInfo, until []int64, times marks.Times, isLast bool) ([]marks.Found, error) {
	found := make([]marks.Found, len(until))
	for partition, last := range until {
		if last < info.First[partition] {
			continue
		}
		events, _, err := s.client.store.Query(ctx, store.QueryRequest{
			Stream: s.name, Where: selectEvents(partition, last, times), Descending: isLast, Limit: 1,
		})
		if err != nil {
			return nil, err
		}
		if len(events) > 0 {
			found[partition] = marks.Found{Sequence: events[0].Sequence, Timestamp: events[0].Timestamp.UnixMicro()}
		}
	}
	return found, nil
}

func selectEvents(partition int, last int64, times marks.Times) []store.Predicate {
	where := []store.Predicate{
		{Field: "partition", Op: "=", Values: []any{jsonNumber(partition)}},
		{Field: "sequence", Op: "<=", Values: []any{jsonNumber(last)}},
	}
	if times.Oldest != marks.AllTimes.Oldest {
		where = append(where, store.Predicate{Field: "timestamp", Op: ">=", Values: []any{time.UnixMicro(times.Oldest).UTC()}})
	}
	if times.Newest != marks.AllTimes.Newest {
		where = append(where, store.Predicate{Field: "timestamp", Op: "<=", Values: []any{time.UnixMicro(times.Newest).UTC()}})
	}
	return where
}

// timesSince includes t.
func timesSince(t time.Time) marks.Times {
	return marks.Times{Oldest: t.Add(time.Microsecond - 1).UnixMicro(), Newest: marks.AllTimes.Newest}
}

// timesBefore excludes t.
func timesBefore(t time.Time) marks.Times {
	return marks.Times{Oldest: marks.AllTimes.Oldest, Newest: timesSince(t).Oldest - 1}
}

// timesBetween includes both first and last.
func timesBetween(first, last time.Time) marks.Times {
	return marks.Times{Oldest: timesSince(first).Oldest, Newest: last.UnixMicro()}
}
