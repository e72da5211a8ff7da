package rheotest

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Advance lets d pass at once for the scheduled events of all streams. Those that are due by then are in the log when it returns, in their
// order. The others are due earlier by d. It works with any store, and also outside of [testing/synctest.Test].
//
// It changes no clock. To let time pass for retries and for [rheo.Stream.Repeat], too, call time.Sleep inside synctest.Test.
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

// appendDue ignores a store that keeps no scheduled events.
func appendDue(tb testing.TB, stream *rheo.Stream) {
	tb.Helper()
	if _, err := stream.AppendDue(tb.Context()); !errors.Is(err, rheo.ErrUnsupported) {
		requireNoError(tb, err)
	}
}
