package bench

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"testing"
)

// BenchmarkSpace appends 100,000 events in batches of 100, and reports by how many bytes each one lets the store grow.
//
//	go test -run '^$' -bench Space -benchtime 1x
func BenchmarkSpace(b *testing.B) {
	for _, s := range waitingStores {
		b.Run(s.name, func(b *testing.B) { measureSpace(b, s.start, makeEvents) })
	}
	b.Run("redis-own-ids", func(b *testing.B) { measureSpace(b, placeInRedis, makeEventsWithOwnIDs) })
}

// makeEventsWithOwnIDs returns events whose IDs are as long as UUIDs, but need an entry in Redis's ID index.
func makeEventsWithOwnIDs(n int) []Event {
	events := makeEvents(n)
	for i := range events {
		events[i].ID = fmt.Sprintf("invoice-%028d", i)
	}
	return events
}

func measureSpace(b *testing.B, start func(*testing.B) waitingPlace, newEvents func(n int) []Event) {
	b.Helper()
	const events, batch = 100_000, 100
	for b.Loop() {
		place := start(b)
		session, err := openRheo(b.Context(), place.direct, 1)
		closeLater(b, session, err)
		before, err := place.countBytes(b.Context())
		for some := range slices.Chunk(newEvents(events), batch) {
			if err == nil {
				err = session.Append(b.Context(), some)
			}
		}
		after, errAfter := place.countBytes(b.Context())
		if err != nil || errAfter != nil {
			b.Fatal(err, errAfter)
		}
		b.ReportMetric(float64(after-before)/events, "bytes/event")
	}
	b.ReportMetric(0, "ns/op")
}

// sizer returns the bytes that a store takes.
type sizer func(context.Context) (int64, error)

func sizeOfFiles(dir string) sizer {
	return func(context.Context) (size int64, err error) {
		err = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			if err == nil && info.Mode().IsRegular() {
				size += info.Size()
			}
			return err
		})
		return size, err
	}
}
