package rheo

import (
	"context"
	"errors"
	"fmt"

	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// A search needs more of a store than Query: time marks, and a query that reads only some ranges of the log. This file
// has the optional interface for that, and wraps it for the observer.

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

// openLog returns nil if the store is no [Searcher].
func (s *Stream) openLog(ctx context.Context) (SearchLog, error) {
	searcher, ok := wrapped.As[Searcher](s.client.ownStore)
	if !ok {
		return nil, nil
	}
	log, err := searcher.OpenLog(ctx, s.name)
	if errors.Is(err, ErrUnsupported) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	log = optionalMarks{log}
	if s.client.observer != nil {
		log = observedLog{SearchLog: log, stream: s.name, calls: &observedStore{observer: s.client.observer}}
	}
	return log, nil
}

// checkSameStream returns an error if the log is not that of the described stream.
func checkSameStream(log SearchLog, info *StreamInfo) error {
	if log.StreamID() != info.ID {
		return fmt.Errorf("%w: the stream was deleted and created again", ErrNotFound)
	}
	return nil
}

// optionalMarks lets a search go on if the database refuses to read marks, as it does before their migration, or for a role without the right.
type optionalMarks struct{ SearchLog }

func (m optionalMarks) ReadMarks(ctx context.Context, blocks []store.Block) ([]store.TimeMark, error) {
	found, err := m.SearchLog.ReadMarks(ctx, blocks)
	if errors.Is(err, ErrRefused) {
		return nil, nil
	}
	return found, err
}

// observedLog reports each query to an observer, as observedStore does.
type observedLog struct {
	SearchLog
	stream string
	calls  *observedStore
}

func (l observedLog) Query(ctx context.Context, r store.QueryRequest, within map[int]store.Range) (events []Event, more bool, err error) {
	operation := observe.Operation{Name: "store.query", Stream: l.stream, Count: r.Limit}
	events, err = observeCall(ctx, l.calls, operation, func(ctx context.Context) ([]Event, error) {
		events, more, err = l.SearchLog.Query(ctx, r, within)
		return events, err
	}, describeCount)
	return events, more, err
}
