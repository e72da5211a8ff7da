package rheo

import (
	"context"
	"errors"

	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// OpenLog returns nil if the store has no [SearchLog].
func (b *backend) OpenLog(ctx context.Context, stream string) (SearchLog, error) {
	if b.direct.searcher == nil {
		return nil, nil
	}
	operation := observe.Operation{Name: "store.open_log", Stream: stream}
	log, err := observeCall(ctx, b, operation, func(ctx context.Context) (SearchLog, error) {
		return b.direct.searcher.OpenLog(ctx, stream)
	}, nil)
	if err != nil {
		return nil, ignoreUnsupported(err)
	}
	return backendLog{direct: log, backend: b, stream: stream}, nil
}

// backendLog reports the calls of a [SearchLog] to the observer.
type backendLog struct {
	direct  SearchLog
	backend *backend
	stream  string
}

func (l backendLog) StreamID() string      { return l.direct.StreamID() }
func (l backendLog) MeasuresCheaply() bool { return l.direct.MeasuresCheaply() }

// ReadMarks returns no marks if the database refuses access to them, so that a role without that privilege can still
// search.
func (l backendLog) ReadMarks(ctx context.Context, blocks []store.Block) ([]store.TimeMark, error) {
	operation := observe.Operation{Name: "store.read_marks", Stream: l.stream}
	found, err := observeCall(ctx, l.backend, operation, func(ctx context.Context) ([]store.TimeMark, error) {
		return l.direct.ReadMarks(ctx, blocks)
	}, nil)
	if errors.Is(err, ErrRefused) {
		return nil, nil
	}
	return found, err
}

func (l backendLog) MeasureMarks(ctx context.Context, blocks []store.Block) ([]store.TimeMark, error) {
	operation := observe.Operation{Name: "store.measure_marks", Stream: l.stream}
	return observeCall(ctx, l.backend, operation, func(ctx context.Context) ([]store.TimeMark, error) {
		return l.direct.MeasureMarks(ctx, blocks)
	}, nil)
}

func (l backendLog) SaveMarks(ctx context.Context, marks []store.TimeMark) error {
	operation := observe.Operation{Name: "store.save_marks", Stream: l.stream}
	return l.backend.observe(ctx, operation, func(ctx context.Context) error {
		return l.direct.SaveMarks(ctx, marks)
	})
}

func (l backendLog) HasIndexFor(ctx context.Context, r store.QueryRequest) (bool, error) {
	operation := observe.Operation{Name: "store.has_index_for", Stream: l.stream}
	return observeCall(ctx, l.backend, operation, func(ctx context.Context) (bool, error) {
		return l.direct.HasIndexFor(ctx, r)
	}, nil)
}

func (l backendLog) Query(ctx context.Context, r store.QueryRequest, within map[int]store.Range) (events []Event, more bool, err error) {
	operation := observe.Operation{Name: "store.query", Stream: l.stream, Count: r.Limit}
	events, err = observeCall(ctx, l.backend, operation, func(ctx context.Context) ([]Event, error) {
		events, more, err = l.direct.Query(ctx, r, within)
		return events, err
	}, describeCount)
	return events, more, err
}
