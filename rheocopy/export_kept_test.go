package rheocopy_test

import (
	"bytes"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheocopy"
	"github.com/rheo-go/rheo/store"
)

// keepKey makes dead letters of the events of the key "kept", and finishes all others.
func (w *world) keepKey(ctx context.Context) {
	must(w.stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingNone}))
	decide := func(d *rheo.Delivery) store.Settlement {
		if d.Key == "kept" {
			return store.Settlement{Outcome: store.Reject, Reason: "no card"}
		}
		return acknowledge(d)
	}
	for len(w.handle(ctx, "g", 1000, decide)) > 0 {
		continue
	}
}

func (w *world) trimThrough(ctx context.Context, through ...int64) {
	must(w.Trim(ctx, store.TrimRequest{Stream: "s", Through: through, Limit: 10_000}))
}

func (w *world) importFile(ctx context.Context, file *bytes.Buffer) rheocopy.Result {
	return must(rheocopy.Import(ctx, w, "s", func(yield func([]byte, error) bool) {
		for line := range bytes.Lines(file.Bytes()) {
			if !yield(line, nil) {
				return
			}
		}
	}, nil))
}

// trimmedStore calls trim before each read of the log or its bounds.
type trimmedStore struct {
	rheo.Store
	trim func()
}

func (s trimmedStore) Streams(ctx context.Context, names ...string) ([]rheo.StreamInfo, error) {
	s.trim()
	return s.Store.Streams(ctx, names...)
}

func (s trimmedStore) Query(ctx context.Context, r store.QueryRequest) ([]rheo.Event, bool, error) {
	s.trim()
	return s.Store.Query(ctx, r)
}

func TestExportBesideTrimHasEachKeptEventInOrder(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		from := newSource(t, rheo.StreamConfig{Partitions: 2})
		for range 300 {
			from.appendKeys(ctx, []string{"kept", "", ""}[random.IntN(3)])
		}
		from.keepKey(ctx)
		want := from.listKeys(ctx)["kept"]
		last := must(from.stream.Info(ctx)).Last
		var through int64
		trim := func() {
			through += []int64{0, 1, 10, 90}[random.IntN(4)]
			from.trimThrough(ctx, min(through, last[0]), min(through, last[1]))
		}
		options := &rheocopy.ExportOptions{Logger: slog.New(slog.DiscardHandler)}
		if seed%2 == 0 {
			options.Filter.Keys = []string{"kept"}
		}
		var file bytes.Buffer
		exported := must(rheocopy.Export(ctx, trimmedStore{from, trim}, "s", &file, options))
		to := newSource(t, rheo.StreamConfig{})
		imported := to.importFile(ctx, &file)
		got := to.listKeys(ctx)["kept"]
		if !slices.Equal(got, want) || imported != exported {
			t.Fatalf("seed %d: exported %+v, imported %+v\n got %v\nwant %v", seed, exported, imported, got, want)
		}
	}
}

func TestExportWithIDThatWasUsedAgainCanBeImported(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	from := newSource(t, rheo.StreamConfig{Partitions: 1})
	from.appendKeys(ctx, "kept", "kept")
	from.keepKey(ctx)
	from.trimThrough(ctx, 2)
	must(from.stream.Append(ctx, rheo.Event{ID: "e1", Key: "other"}))
	for _, s := range []rheo.Store{from, struct{ rheo.Store }{from}} {
		var file, log bytes.Buffer
		must(rheocopy.Export(ctx, s, "s", &file, &rheocopy.ExportOptions{Logger: slog.New(slog.NewTextHandler(&log, nil))}))
		result := newSource(t, rheo.StreamConfig{}).importFile(ctx, &file)
		if result.Events != 2 || !strings.Contains(log.String(), "left_out=1") {
			t.Errorf("%+v, logged %s", result, &log)
		}
	}
}

func TestImportErasesKeptEvent(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	from := newSource(t, rheo.StreamConfig{Partitions: 1})
	to := newSource(t, rheo.StreamConfig{Partitions: 1})
	transfer := func() {
		var file bytes.Buffer
		must(rheocopy.Export(ctx, from, "s", &file, nil))
		to.importFile(ctx, &file)
	}
	from.appendKeys(ctx, "kept")
	transfer()
	to.keepKey(ctx)
	to.trimThrough(ctx, 1)
	must(from.stream.EraseKeys(ctx, "kept"))
	transfer()
	left := to.listLetters(ctx, "g")
	if len(left) > 0 {
		t.Errorf("the target still has %+v", left)
	}
}
