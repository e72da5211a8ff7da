package rheo

import (
	"context"
	"fmt"
	"time"

	"github.com/rheo-go/rheo/internal/search"
	"github.com/rheo-go/rheo/internal/search/marks"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// This file connects queries to package internal/search, and defines the optional store interface that searches need.

// readPageFunc returns one page of a query, as [Store.Query] does.
type readPageFunc func(ctx context.Context, r store.QueryRequest) (page []Event, more bool, err error)

// choosePages picks how to read a query's pages: directly from the store, or with a search in small steps if no index
// applies.
func (s *Stream) choosePages(ctx context.Context, r *store.QueryRequest) (readPageFunc, error) {
	if !search.IsNeeded(r) {
		return s.client.store.Query, nil
	}
	log, err := s.client.store.OpenLog(ctx, s.name)
	if err != nil || log == nil {
		return s.client.store.Query, err
	}
	hasIndex, err := log.HasIndexFor(ctx, *r)
	if err != nil || hasIndex {
		return func(ctx context.Context, r store.QueryRequest) ([]Event, bool, error) { return log.Query(ctx, r, nil) }, err
	}
	info, err := s.readInfo(ctx, s.client.store)
	if err == nil {
		err = checkSameStream(log, &info)
	}
	if err != nil {
		return nil, err
	}
	found, err := search.Start(ctx, r, search.Log[Event]{
		Marks: marks.Log{Marks: log, First: info.First, Last: info.Last},
		Query: log.Query, PlaceOf: placeInTime, CutPage: cutPage,
	})
	return found.ReadPage, err
}

// WithSearchProgress returns a context that makes searches report their progress. When no index applies,
// [Stream.Query], [Stream.Erase] and [Group.Replay] scan the log in steps. Before each step they call report with
// the number of events searched or ruled out so far, and the total number of candidates.
func WithSearchProgress(ctx context.Context, report func(searched, total int64)) context.Context {
	return search.WithProgress(ctx, report)
}

// Searcher is an optional interface for a [Store] that keeps time marks (a sparse timestamp index) and can search
// ranges of a log. With it, a query by time reads about as many events as it returns, and an unindexed query runs
// in small steps. Other stores receive each query unchanged.
type Searcher interface {
	// OpenLog returns a stream's log, which does not need to be closed. If it returns [ErrUnsupported], Rheo falls
	// back to plain queries.
	OpenLog(ctx context.Context, stream string) (SearchLog, error)
}

// SearchLog is the log of one stream. The rules for the methods of [Store] apply.
type SearchLog interface {
	store.TimeMarks
	// StreamID returns the stream's ID, as reported in [StreamInfo].
	StreamID() string
	// MeasuresCheaply reports whether MeasureMarks takes at most a few percent of the time it took to append the
	// events. If so, Rheo creates time marks as it appends events. Otherwise, only searches and running consumers
	// create them.
	MeasuresCheaply() bool
	// HasIndexFor reports whether Query reads about as many events for the request as it returns. If so, Rheo does
	// not split the query into ranges.
	HasIndexFor(ctx context.Context, r store.QueryRequest) (bool, error)
	// Query is like [Store.Query]. If within is not nil, it maps partitions to ranges of sequence numbers, and Query
	// reads only those ranges.
	Query(ctx context.Context, r store.QueryRequest, within map[int]store.Range) (events []Event, more bool, err error)
}

func checkSameStream(log SearchLog, info *StreamInfo) error {
	if log.StreamID() != info.ID {
		return fmt.Errorf("%w: the stream was deleted and created again", ErrNotFound)
	}
	return nil
}

func placeInTime(e Event) marks.Place {
	return marks.Place{Timestamp: e.Timestamp.UnixMicro(), Partition: e.Partition, Sequence: e.Sequence}
}

// The functions below find each partition's first or last event within a time range, for retention and for
// resolving positions.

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

// A time mark records the oldest and newest timestamp in a block of the log, so that a search can skip the block. A
// search creates any missing marks itself, but that makes it slow, so appends and running consumers create them in
// advance. Package internal/maintenance decides when consumers do so.

// markAppended creates marks for the blocks that these events completed. Errors are ignored, because a search or a
// consumer will create the marks later.
func (s *Stream) markAppended(ctx context.Context, stored []Event) {
	var ends []offset
	for i := range stored {
		if e := &stored[i]; e.Sequence > 0 && e.Sequence%marks.Interval == 0 {
			ends = append(ends, offset{e.Partition, e.Sequence})
		}
	}
	if len(ends) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(store.AllowPending(ctx), maxMarkTime)
	defer cancel()
	log, _ := s.client.store.OpenLog(ctx, s.name)
	if log == nil || !log.MeasuresCheaply() {
		return
	}
	for _, end := range ends {
		if err := marks.MarkNew(ctx, log, end.partition, end.sequence); err != nil {
			return
		}
	}
}

// maxMarkTime limits how long creating marks can delay an append.
const maxMarkTime = time.Second

// markAll creates a stream's missing marks, pausing between steps so that it is busy at most a fifth of the time.
func (s *Stream) markAll(ctx context.Context, info *StreamInfo) error {
	const share = 4
	// After a timeout, the next round continues the work.
	ctx, cancel := context.WithTimeout(store.AllowPending(ctx), timing.MaxCallTime)
	defer cancel()
	log, err := s.client.store.OpenLog(ctx, s.name)
	if log == nil {
		return err
	}
	if err := checkSameStream(log, info); err != nil {
		return err
	}
	began := time.Now()
	return marks.MarkAll(ctx, marks.Log{Marks: log, First: info.First, Last: info.Last}, func() {
		timing.WaitUnlessEnded(share*time.Since(began), ctx.Done())
		began = time.Now()
	})
}
