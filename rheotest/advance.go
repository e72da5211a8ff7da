package rheotest

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Advance fast-forwards the scheduled events of all streams by d. Events that become due are appended in order
// before it returns, and the rest become due d sooner. It works with any store, inside or outside
// [testing/synctest.Test].
//
// Advance does not change any clock. To also fast-forward retries and [rheo.Stream.Repeat], call time.Sleep inside
// synctest.Test.
func Advance(tb testing.TB, client *rheo.Client, d time.Duration) {
	tb.Helper()
	infos, err := client.Streams(tb.Context())
	requireNoError(tb, err)
	for i := range infos {
		stream := client.Stream(infos[i].Name)
		waiting, err := rheo.Collect(stream.Scheduled(tb.Context(), rheo.Filter{}))
		requireNoError(tb, err)
		for i := range waiting {
			waiting[i].At = time.UnixMicro(max(0, waiting[i].At.Add(-d).UnixMicro()))
		}
		for batch := range slices.Chunk(waiting, store.MaxBatch) {
			_, err := stream.Schedule(tb.Context(), batch...)
			requireNoError(tb, err)
		}
		appendDue(tb, stream)
	}
}

// appendDue does nothing if the store doesn't support scheduled events.
func appendDue(tb testing.TB, stream *rheo.Stream) {
	tb.Helper()
	if _, err := stream.AppendDue(tb.Context()); !errors.Is(err, rheo.ErrUnsupported) {
		requireNoError(tb, err)
	}
}
