package rheo

import (
	"context"
	"fmt"

	"github.com/rheo-go/rheo/internal/search"
	"github.com/rheo-go/rheo/internal/search/marks"
	"github.com/rheo-go/rheo/store"
)

// This file connects queries with package internal/search, and has the optional interface that a search needs of a
// store: time marks, and a query that reads only some ranges of the log.

// readPageFunc returns one page of a query, as [Store.Query] does.
type readPageFunc func(ctx context.Context, r store.QueryRequest) (page []Event, more bool, err error)

// choosePages returns the function that reads the pages of a query, one after the other.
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

// WithSearchProgress returns a context with which a search says how far it has got. [Stream.Query], [Stream.Erase] and [Group.Replay] search
// the log in steps, unless an index helps them. Before each step they call report, with the number of events that they have searched or
// ruled out, and the number of all that come into question.
func WithSearchProgress(ctx context.Context, report func(searched, total int64)) context.Context {
	return search.WithProgress(ctx, report)
}

// Searcher is a [Store] that keeps time marks, and can search parts of a log. Then a query by time reads about as much as it returns, and a
// query without an index works in small steps. Other stores get each query as it is.
type Searcher interface {
	// OpenLog returns the log of a stream. It needs no closing. If it returns [ErrUnsupported], Rheo does without.
	OpenLog(ctx context.Context, stream string) (SearchLog, error)
}

// SearchLog is the log of one stream. The rules for the methods of [Store] apply.
type SearchLog interface {
	store.TimeMarks
	// StreamID returns the ID that [StreamInfo] has for the stream.
	StreamID() string
	// MeasuresCheaply reports whether MeasureMarks takes at most a few percent of the time that appending the events took. Then appends
	// make marks. Otherwise only searches and running consumers do.
	MeasuresCheaply() bool
	// HasIndexFor reports whether Query reads about as many events for the request as it returns. Then Rheo passes it no ranges.
	HasIndexFor(ctx context.Context, r store.QueryRequest) (bool, error)
	// Query is like [Store.Query]. Unless within is nil, it reads only the partitions in that map, and only that range of each.
	Query(ctx context.Context, r store.QueryRequest, within map[int]store.Range) (events []Event, more bool, err error)
}

// checkSameStream returns an error if the log is not that of the described stream.
func checkSameStream(log SearchLog, info *StreamInfo) error {
	if log.StreamID() != info.ID {
		return fmt.Errorf("%w: the stream was deleted and created again", ErrNotFound)
	}
	return nil
}

func placeInTime(e Event) marks.Place {
	return marks.Place{Timestamp: e.Timestamp.UnixMicro(), Partition: e.Partition, Sequence: e.Sequence}
}
