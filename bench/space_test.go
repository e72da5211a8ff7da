package bench

import (
	"context"
	"io/fs"
	"path/filepath"
	"slices"
	"testing"
)

// BenchmarkSpace appends 100,000 events in batches of 100, and reports by how many bytes each one lets the store grow.
//
//	go test -run '^$' -bench Space -benchtime 1x
func BenchmarkSpace(b *testing.B) {
	const events, batch = 100_000, 100
	for _, s := range waitingStores {
		b.Run(s.name, func(b *testing.B) {
			for b.Loop() {
				place := s.start(b)
				session, err := openRheo(b.Context(), place.direct, 1)
				closeLater(b, session, err)
				before, err := place.countBytes(b.Context())
				for some := range slices.Chunk(makeEvents(events), batch) {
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
		})
	}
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
