package maintenance

import (
	"context"
	"errors"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/search/marks"
)

// markStreams creates the time marks that appends did not create, namely those for events from transactions, from SQL
// and from earlier releases. It runs at the trimmer's pace, because it reuses the stream descriptions that the trimmer
// has read. It calls the store only for streams in which a partition has completed another marks.Interval.
func markStreams(ctx context.Context, c *Config, described <-chan []Stream) {
	marked := make(map[string]int64) // by stream name, how many complete intervals have been marked
	failures := FailureLog{Logger: c.Logger, Message: "cannot save time marks, so queries by time read the whole log"}
	for {
		var infos []Stream
		select {
		case <-ctx.Done():
			return
		case infos = <-described:
		}
		for i := range infos {
			info := &infos[i]
			intervals := int64(0)
			for _, last := range info.Last {
				intervals += last / marks.Interval
			}
			if intervals == marked[info.Name] {
				continue
			}
			err := info.Log.MarkAll(ctx)
			if err == nil {
				marked[info.Name] = intervals
			}
			if !errors.Is(err, errkind.ErrNotFound) && !errors.Is(err, errkind.ErrUnsupported) {
				c.noteResult(ctx, &failures, err)
			}
		}
	}
}
