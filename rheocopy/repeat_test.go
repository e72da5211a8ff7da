package rheocopy_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheocopy"
	"github.com/rheo-go/rheo/store"
)

// startDailyJobs runs a service with three daily jobs for a moment, and returns how many events the stream then has.
func (w *world) startDailyJobs(ctx context.Context) int {
	for name, key := range map[string]string{"prune": "", "report": "", "digest": "alice"} {
		running, stop := context.WithTimeout(ctx, time.Minute)
		check(w.stream.Repeat(running, name, rheo.StartingNow(rheo.Every(24*time.Hour)), rheo.Event{Key: key}))
		stop()
	}
	return len(must(rheo.Collect(w.stream.Query(ctx, rheo.Filter{}, nil))))
}

// trimAll removes all events, as a short retention does.
func (w *world) trimAll(ctx context.Context) {
	must(w.Trim(ctx, store.TrimRequest{Stream: "s", Through: must(w.stream.Info(ctx)).Last, Limit: 1000}))
}

func TestMoveDoesNotRepeatStartingNow(t *testing.T) {
	for _, partitions := range [][2]int{{1, 4}, {1, 16}, {16, 5}, {16, 1}, {4, 4}} {
		t.Run(fmt.Sprint(partitions), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				time.Sleep(9 * time.Hour)
				source := newSource(t, rheo.StreamConfig{Partitions: partitions[0]})
				source.startDailyJobs(ctx)
				copied := newWorld()
				must(rheocopy.Copy(ctx, source, copied, "s", &rheocopy.Options{Partitions: partitions[1]}))
				imported := newSource(t, rheo.StreamConfig{Partitions: partitions[1]})
				exportAndImport(ctx, source, imported, rheo.Filter{})
				for name, target := range map[string]*world{"copy": copied, "import": imported} {
					if n := target.startDailyJobs(ctx); n != 3 {
						t.Errorf("the %s has %d events of three jobs", name, n)
					}
					target.trimAll(ctx)
					if n := target.startDailyJobs(ctx); n != 0 {
						t.Errorf("after a trim of the %s, a restart appends %d events", name, n)
					}
				}
				time.Sleep(24 * time.Hour)
				if n := copied.startDailyJobs(ctx); n != 3 {
					t.Errorf("the next day has %d events of three jobs", n)
				}
			})
		})
	}
}
