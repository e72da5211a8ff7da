package maintenance

import (
	"context"
	"errors"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/search/marks"
)

// markStreams makes the marks that no append has made: those of events from transactions, from SQL, and from earlier releases. It receives
// the streams from the trimmer, and so runs at its pace. It asks the store only about streams that have grown by an interval.
func markStreams(ctx context.Context, c *Config, described <-chan []Stream) {
	marked := make(map[string]int64) // the number of intervals, by the name of the stream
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
