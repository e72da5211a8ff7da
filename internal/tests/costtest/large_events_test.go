package costtest

import (
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

const (
	mebibyte    = 1 << 20
	largeEvents = 56 // of 1 MiB each
)

func TestLargeEvents(t *testing.T) {
	stores := []string{"redis", "sqlite"}
	if tier.IsLong() {
		stores = slices.Sorted(maps.Keys(databases))
	}
	for _, name := range stores {
		t.Run(name, func(t *testing.T) {
			d := openDatabase(t, name, new(clock))
			client := rheo.New(d.store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
			copies := 2.0
			if name == "files" {
				copies = 2.1 // bbolt rounds its copy up to whole pages
			}
			checkLargeAppend(t, client, copies)
			checkLargePages(t, client, d.store)
		})
	}
}

// makeLargeEvents returns events that share one payload.
func makeLargeEvents() []rheo.Event {
	payload := rheo.JSON(strings.Repeat("a", mebibyte-2))
	events := make([]rheo.Event, largeEvents)
	for i := range events {
		events[i] = rheo.Event{ID: fmt.Sprint("document-", i), Payload: payload}
	}
	return events
}

func checkLargeAppend(t *testing.T, client *rheo.Client, copies float64) {
	t.Helper()
	stream, err := client.EnsureStream(t.Context(), "uploads", &rheo.StreamConfig{Partitions: 8}) // MongoDB takes 15 MiB for each
	check(t, err)
	events := makeLargeEvents()
	peak := measurePeakHeap(func() { _, err = stream.Append(t.Context(), events...) })
	check(t, err)
	t.Logf("an append of %d MiB needs %d MiB", largeEvents, peak/mebibyte)
	if float64(peak) > copies*largeEvents*mebibyte {
		t.Errorf("an append needs more than %v times its size", copies)
	}
}

func checkLargePages(t *testing.T, client *rheo.Client, s rheo.Store) {
	t.Helper()
	ctx := t.Context()
	stream, err := client.EnsureStream(ctx, "documents", nil)
	check(t, err)
	for _, event := range makeLargeEvents() {
		check(t, errorOf(stream.Append(ctx, event)))
		check(t, errorOf(stream.Schedule(ctx, rheo.ScheduledEvent{Name: event.ID, At: time.Now().Add(time.Hour), Event: rheo.Event{Payload: event.Payload}})))
	}
	failAll := func(name string, how store.Settlement) *rheo.Group {
		group, err := stream.EnsureGroup(ctx, name, nil)
		check(t, err)
		for n := 0; n < largeEvents; {
			n += len(settleSome(t, s, group, largeEvents, how))
		}
		return group
	}
	beginning := rheo.Beginning
	checkFirstPage(t, "Query", stream.Query(ctx, rheo.Filter{}, nil))
	checkFirstPage(t, "Query sorted by time", stream.Query(ctx, rheo.Filter{}, &rheo.QueryOptions{ByTime: true}))
	checkFirstPage(t, "Tail", stream.Tail(ctx, rheo.Filter{}, &beginning))
	checkFirstPage(t, "Scheduled", stream.Scheduled(ctx, rheo.Filter{}))
	checkFirstPage(t, "DeadLetters", failAll("rejecting", reject).DeadLetters(ctx, rheo.Filter{}))
	checkFirstPage(t, "Pending", failAll("retrying", retry).Pending(ctx))
}

// checkFirstPage looks at the heap that an iterator holds at its first value.
func checkFirstPage[T any](t *testing.T, name string, values iter.Seq2[T, error]) {
	t.Helper()
	const most = 4 * store.MaxPageBytes // a driver can have a copy, and a buffer
	before := collectGarbage()
	for _, err := range values {
		check(t, err)
		held := collectGarbage() - before
		t.Logf("%s holds %d MiB", name, held/mebibyte)
		if held > most {
			t.Errorf("%s holds more than %d MiB", name, most/mebibyte)
		}
		return
	}
	t.Errorf("%s has returned nothing", name)
}

// collectGarbage returns the size of the heap that is left.
func collectGarbage() int64 {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its values for one more round
	return readLiveHeap()
}

// readLiveHeap returns what the last collection has left.
func readLiveHeap() int64 {
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return int64(sample[0].Value.Uint64())
}

// measurePeakHeap returns about the most heap that run has needed at one moment. On a busy machine it can be too low, but not too high.
func measurePeakHeap(run func()) (peak int64) {
	defer debug.SetGCPercent(debug.SetGCPercent(10))
	before := collectGarbage()
	done := make(chan struct{})
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for {
			peak = max(peak, readLiveHeap()-before)
			select {
			case <-done:
				return
			case <-time.After(time.Millisecond):
			}
		}
	})
	run()
	close(done)
	sampling.Wait()
	return peak
}
