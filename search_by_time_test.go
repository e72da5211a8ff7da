package rheo_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/search/marks"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// markRefuser is a store whose role may not write time marks.
type markRefuser struct{ rheo.Store }

func (s markRefuser) OpenLog(ctx context.Context, stream string) (rheo.SearchLog, error) {
	log, err := s.Store.(rheo.Searcher).OpenLog(ctx, stream)
	return refusingLog{log}, err
}

type refusingLog struct{ rheo.SearchLog }

func (refusingLog) ReadMarks(context.Context, []store.Block) ([]store.TimeMark, error) {
	return nil, rheo.ErrRefused
}

func (refusingLog) SaveMarks(context.Context, []store.TimeMark) error { return rheo.ErrRefused }

func TestRefusedTimeMarksGetOneWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		var log strings.Builder
		client := rheo.New(markRefuser{memstore.New(nil)}, &rheo.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		stream, err := client.EnsureStream(t.Context(), "orders", &rheo.StreamConfig{Partitions: 1})
		check(err)
		_, err = stream.Append(t.Context(), make([]rheo.Event, marks.Interval)...)
		check(err)
		group, err := stream.EnsureGroup(t.Context(), "billing", &rheo.GroupConfig{Start: rheo.End})
		check(err)

		receiver := rheo.NewReceiver(group, nil)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		if _, err := receiver.Receive(ctx, 1); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Receive returned %v", err)
		}
		check(receiver.Close())
		if strings.Count(log.String(), `level=WARN msg="cannot save time marks`) != 1 {
			t.Errorf("want one warning about time marks, got:\n%s", &log)
		}
	})
}
