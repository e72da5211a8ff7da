package rheocopy_test

import (
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheocopy"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// scannedStore counts what may read a whole log.
type scannedStore struct {
	*memstore.Store
	queries int // without ranges
	scanned int // events among which erased ones were looked for
}

func (s *scannedStore) Query(ctx context.Context, r store.QueryRequest) ([]rheo.Event, bool, error) {
	s.queries++
	return s.Store.Query(ctx, r)
}

func (s *scannedStore) ReadErased(ctx context.Context, r store.ReadRequest) ([]rheo.Event, error) {
	s.scanned += r.Limit
	return s.Store.ReadErased(ctx, r)
}

func TestExportReadsAboutWhatItReturns(t *testing.T) {
	ctx := t.Context()
	at := func(second int) time.Time { return time.Date(2020, 1, 1, 0, 0, second, 0, time.UTC) }
	events := make([]rheo.Event, 20_000)
	for i := range events {
		events[i].Timestamp = at(i)
	}
	events[5].Key = "bob"
	// Of these, the first is erased after its mark was made, and the others before.
	for _, i := range []int{8100, 12_000, 17_000, 19_999} {
		events[i] = rheo.Event{Key: "ada", Timestamp: at(19_950)}
	}
	events[3000].Key = "ada"
	w := newSource(t, rheo.StreamConfig{Partitions: 1})
	for some := range slices.Chunk(events, 1000) {
		must(w.stream.Append(ctx, some...))
		must(w.stream.EraseKeys(ctx, "ada"))
	}
	for name, test := range map[string]struct {
		filter rheo.Filter
		want   rheocopy.Result
	}{
		"since":   {rheo.Filter{Since: at(19_900)}, rheocopy.Result{Events: 99, Erased: 4}},
		"between": {rheo.Filter{Since: at(3000), Before: at(3100)}, rheocopy.Result{Events: 99, Erased: 1}},
		"before":  {rheo.Filter{Before: at(100)}, rheocopy.Result{Events: 100}},
		"key":     {rheo.Filter{Keys: []string{"bob"}}, rheocopy.Result{Events: 1}},
	} {
		from := &scannedStore{Store: w.Store}
		got := must(rheocopy.Export(ctx, from, "s", io.Discard, &rheocopy.ExportOptions{Filter: test.filter}))
		if got != test.want {
			t.Errorf("%s: exported %+v, want %+v", name, got, test.want)
		}
		if from.queries > 0 || from.scanned > 5*256 {
			t.Errorf("%s: %d queries without ranges, and %d events searched for erased ones", name, from.queries, from.scanned)
		}
	}
}
