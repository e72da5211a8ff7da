package rheo

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo/internal/search"
	"github.com/rheo-go/rheo/internal/search/marks"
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
