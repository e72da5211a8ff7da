package rheo_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/search/marks"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// searchedStore counts what searches read, and can be as awkward as a database.
type searchedStore struct {
	*memstore.Store
	random *rand.Rand // if set, pages end early and missing marks are estimated

	timeoutAbove int64 // a call that would read more events fails; 0 means never
	isReadOnly   bool
	isOldRelease bool // appends make no marks

	events, marks, calls int64
}

type searchedLog struct {
	rheo.SearchLog
	*searchedStore
}

func (s *searchedStore) OpenLog(ctx context.Context, stream string) (rheo.SearchLog, error) {
	log, err := s.Store.OpenLog(ctx, stream)
	return searchedLog{log, s}, err
}

func (s *searchedStore) countEvents(n int64) error {
	if s.timeoutAbove > 0 && n > s.timeoutAbove {
		return fmt.Errorf("%w: %w", rheo.ErrUnavailable, store.ErrStatementTimeout)
	}
	s.calls++
	s.events += n
	return nil
}

func (l searchedLog) MeasuresCheaply() bool { return !l.isOldRelease }

func (l searchedLog) Query(ctx context.Context, r store.QueryRequest, within map[int]store.Range) ([]rheo.Event, bool, error) {
	n := int64(0)
	for _, one := range within {
		n += one.To - one.From + 1
	}
	if err := l.countEvents(n); err != nil {
		return nil, false, err
	}
	if l.random != nil {
		r.Limit = 1 + l.random.IntN(r.Limit)
	}
	return l.SearchLog.Query(ctx, r, within)
}

func (l searchedLog) ReadMarks(ctx context.Context, blocks []store.Block) ([]store.TimeMark, error) {
	l.calls++
	l.marks += int64(len(blocks))
	if l.random == nil || l.random.IntN(4) > 0 {
		return l.SearchLog.ReadMarks(ctx, blocks)
	}
	marks, err := l.SearchLog.MeasureMarks(ctx, blocks[:len(blocks)/2])
	for i := range marks {
		marks[i].Oldest = math.MinInt64
		marks[i].IsEstimate = true
	}
	return marks, err
}

func (l searchedLog) MeasureMarks(ctx context.Context, blocks []store.Block) ([]store.TimeMark, error) {
	n := int64(0)
	for _, b := range blocks {
		n += b.Last - b.First + 1
	}
	if err := l.countEvents(n); err != nil {
		return nil, err
	}
	return l.SearchLog.MeasureMarks(ctx, blocks)
}

func (l searchedLog) SaveMarks(ctx context.Context, marks []store.TimeMark) error {
	if l.isReadOnly {
		return rheo.ErrRefused
	}
	l.calls++
	return l.SearchLog.SaveMarks(ctx, marks)
}

var quiet = &rheo.Options{Logger: slog.New(slog.DiscardHandler)}

var logStart = time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC)

func secondOfLog(n int) time.Time { return logStart.Add(time.Duration(n) * time.Second) }

// fillLog appends so many events to each partition, and returns all by partition and sequence.
func fillLog(t *testing.T, s rheo.Store, sizes []int, secondOf func(i int) int) (*rheo.Stream, []rheo.Event) {
	t.Helper()
	stream, err := rheo.New(s, quiet).EnsureStream(t.Context(), "orders", &rheo.StreamConfig{Partitions: len(sizes)})
	if err != nil {
		t.Fatal(err)
	}
	var all []rheo.Event
	for partition, n := range sizes {
		events := make([]rheo.Event, n)
		for i := range events {
			events[i] = rheo.Event{Timestamp: secondOfLog(secondOf(i)), Type: []string{"rare", "usual"}[min(i%997, 1)]}
		}
		for some := range slices.Chunk(events, store.MaxBatch) {
			stored, err := stream.AppendTo(t.Context(), partition, some...)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, stored...)
		}
	}
	return stream, all
}

func placesOf(events []rheo.Event) []string {
	places := make([]string, len(events))
	for i, e := range events {
		places[i] = fmt.Sprint(e.Partition, ":", e.Sequence)
	}
	return places
}

// withoutMarks hides that a store is a Searcher. Then the store answers each query by itself.
type withoutMarks struct{ rheo.Store }

func TestSearchFindsWhatAPlainQueryFinds(t *testing.T) {
	tier.NoRace(t)
	t.Parallel()
	for seed := range uint64(8) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := &searchedStore{Store: memstore.New(nil), random: random, isOldRelease: seed%2 == 0, isReadOnly: seed%3 == 0}
		secondOf := []func(int) int{
			func(i int) int { return i - random.IntN(50) },
			func(int) int { return random.IntN(5000) },
			func(i int) int { return i / 2000 * 2000 },
			func(i int) int { return i + random.IntN(2)*(random.IntN(500)/499)*(random.IntN(20_000)-10_000) },
		}[seed/2]
		stream, all := fillLog(t, s, []int{random.IntN(9000), 4096, random.IntN(600), 0}, secondOf)
		plain := rheo.New(withoutMarks{s.Store}, quiet).Stream("orders")
		s.timeoutAbove = []int64{0, 3000, 400}[seed%3]
		for step := range 20 {
			if step == 10 {
				_, err := s.Trim(t.Context(), store.TrimRequest{Stream: "orders", Through: []int64{0, 1000, 0, 0}, Limit: 1000})
				if err != nil {
					t.Fatal(err)
				}
			}
			since := random.IntN(5000)
			filter := []rheo.Filter{
				{},
				{Since: secondOfLog(since)},
				{Before: secondOfLog(since)},
				{Since: secondOfLog(since), Before: secondOfLog(since + random.IntN(300))},
				{Types: []string{"rare"}},
				{Since: secondOfLog(since), Where: []rheo.Condition{{Field: "sequence", Op: "<", Value: random.IntN(5000)}}},
			}[random.IntN(6)]
			o := rheo.QueryOptions{ByTime: random.IntN(2) == 0, Descending: random.IntN(2) == 0, Limit: 1 + random.IntN(700)}
			if random.IntN(3) == 0 {
				o.After = &all[random.IntN(len(all))]
			}
			want, wantErr := rheo.Collect(plain.Query(t.Context(), filter, &o))
			got, err := rheo.Collect(stream.Query(t.Context(), filter, &o))
			if err != nil || wantErr != nil || !slices.Equal(placesOf(got), placesOf(want)) {
				t.Fatalf("seed %d, step %d: got %d events and %v, want %d and %v", seed, step, len(got), err, len(want), wantErr)
			}
			at := rheo.PositionAt(secondOfLog(since))
			if got, want := startOf(t, stream, at), startOf(t, plain, at); !slices.Equal(got, want) {
				t.Fatalf("seed %d, step %d: a group starts after %v, want %v", seed, step, got, want)
			}
		}
	}
}

// startOf returns the sequences after which a group begins at a position.
func startOf(t *testing.T, stream *rheo.Stream, at rheo.Position) (after []int64) {
	t.Helper()
	group, err := stream.EnsureGroup(t.Context(), "new", &rheo.GroupConfig{Start: at})
	if err != nil {
		t.Fatal(err)
	}
	info, err := group.Info(t.Context())
	if err == nil {
		err = group.Delete(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range info.Partitions {
		after = append(after, p.Frontier)
	}
	return after
}

const longLog = 70_000

// withOutliers gives two events of a long log a time that is wrong by years.
func withOutliers(i int) int {
	switch i {
	case 1000:
		return 100_000_000
	case longLog - 1000:
		return -100_000_000
	}
	return i
}

// checkTimeIsCheap runs calls that select by time in a log of withOutliers.
func checkTimeIsCheap(t *testing.T, s *searchedStore, stream *rheo.Stream) {
	t.Helper()
	query := func(filter rheo.Filter, o rheo.QueryOptions) func() int {
		return func() int {
			events, err := rheo.Collect(stream.Query(t.Context(), filter, &o))
			if err != nil {
				t.Fatal(err)
			}
			return len(events)
		}
	}
	for _, c := range []struct {
		name string
		want int
		run  func() int
	}{
		{"the last events", 101, query(rheo.Filter{Since: secondOfLog(longLog - 100)}, rheo.QueryOptions{})},
		{"the first events", 101, query(rheo.Filter{Before: secondOfLog(100)}, rheo.QueryOptions{})},
		{"the middle", 100, query(rheo.Filter{Since: secondOfLog(30_000), Before: secondOfLog(30_100)}, rheo.QueryOptions{})},
		{"the newest", 5, query(rheo.Filter{}, rheo.QueryOptions{ByTime: true, Descending: true, Limit: 5})},
		{"many by time", 10_000, query(rheo.Filter{}, rheo.QueryOptions{ByTime: true, Limit: 10_000})},
		{"a start", 1000, func() int { return int(startOf(t, stream, rheo.PositionAt(secondOfLog(30_000)))[0]) }},
	} {
		s.events, s.marks, s.calls = 0, 0, 0
		got := c.run()
		if most := int64(2*c.want + 6000); got != c.want || s.events+s.marks > most || s.calls > 25 {
			t.Errorf("%s: %d events and %d marks in %d calls for the result %d; want at most %d for %d", c.name, s.events, s.marks, s.calls, got, most, c.want)
		}
	}
}

func TestAppendsMakeTimeCheap(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	s := &searchedStore{Store: memstore.New(nil)}
	stream, _ := fillLog(t, s, []int{longLog}, withOutliers)
	checkTimeIsCheap(t, s, stream)
}

func TestOneSearchMakesTimeCheapInAnOldLog(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	s := &searchedStore{Store: memstore.New(nil), isOldRelease: true}
	stream, _ := fillLog(t, s, []int{longLog}, withOutliers)
	if _, err := rheo.Collect(stream.Query(t.Context(), rheo.Filter{Since: secondOfLog(longLog)}, nil)); err != nil {
		t.Fatal(err)
	}
	checkTimeIsCheap(t, s, stream)
}

func TestConsumersMakeTimeCheapInAnOldLog(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &searchedStore{Store: memstore.New(nil), isOldRelease: true}
		stream, _ := fillLog(t, s, []int{longLog}, withOutliers)
		group, err := stream.EnsureGroup(t.Context(), "billing", &rheo.GroupConfig{Start: rheo.End})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		if err := rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error { return nil }, nil).Run(ctx); err != nil {
			t.Fatal(err)
		}
		checkTimeIsCheap(t, s, stream)
	})
}

func TestSearchOfThePastSkipsTheEndsOfPartitions(t *testing.T) {
	t.Parallel()
	const partitions, length = 8, 1200
	s := &searchedStore{Store: memstore.New(nil)}
	stream, _ := fillLog(t, s, slices.Repeat([]int{length}, partitions), func(i int) int { return i })
	for range 2 { // the first search makes the marks
		s.events = 0
		events, err := rheo.Collect(stream.Query(t.Context(), rheo.Filter{Since: secondOfLog(10), Before: secondOfLog(12)}, nil))
		if err != nil || len(events) != 2*partitions {
			t.Fatalf("found %d events, want %d: %v", len(events), 2*partitions, err)
		}
	}
	if most := int64(partitions * 2 * 256); s.events > most {
		t.Errorf("the search has read %d events, want at most two blocks of each partition: %d", s.events, most)
	}
}

func TestSearchWorksInStepsAndReportsThem(t *testing.T) {
	t.Parallel()
	s := &searchedStore{Store: memstore.New(nil), timeoutAbove: 20_000}
	stream, _ := fillLog(t, s, []int{50_000}, withOutliers)
	var got []int64
	ctx := rheo.WithSearchProgress(t.Context(), func(searched, total int64) { got = append(got, searched, total) })
	events, err := rheo.Collect(stream.Query(ctx, rheo.Filter{Types: []string{"none"}}, nil))
	if want := []int64{0, 50_000, 20_000, 50_000, 40_000, 50_000}; err != nil || len(events) > 0 || !slices.Equal(got, want) {
		t.Errorf("found %d events with the progress %v, want none with %v: %v", len(events), got, want, err)
	}
}

// markRefuser is a store whose role may not write time marks.
type markRefuser struct{ rheo.Store }

func (s markRefuser) OpenLog(ctx context.Context, stream string) (rheo.SearchLog, error) {
	log, err := s.Store.(rheo.Searcher).OpenLog(ctx, stream)
	return refusingLog{log}, err
}

type refusingLog struct{ rheo.SearchLog }

func (refusingLog) ReadMarks(context.Context, []store.Block) ([]store.TimeMark, error) {
	return nil, rheo.ErrRefused
}

func (refusingLog) SaveMarks(context.Context, []store.TimeMark) error { return rheo.ErrRefused }

func TestRefusedTimeMarksGetOneWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		var log strings.Builder
		client := rheo.New(markRefuser{memstore.New(nil)}, &rheo.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		stream, err := client.EnsureStream(t.Context(), "orders", &rheo.StreamConfig{Partitions: 1})
		check(err)
		_, err = stream.Append(t.Context(), make([]rheo.Event, marks.Interval)...)
		check(err)
		group, err := stream.EnsureGroup(t.Context(), "billing", &rheo.GroupConfig{Start: rheo.End})
		check(err)

		receiver := rheo.NewReceiver(group, nil)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		if _, err := receiver.Receive(ctx, 1); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Receive returned %v", err)
		}
		check(receiver.Close())
		if strings.Count(log.String(), `level=WARN msg="cannot save time marks`) != 1 {
			t.Errorf("want one warning about time marks, got:\n%s", &log)
		}
	})
}
