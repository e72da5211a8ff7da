package waiting_test

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

func TestScanLanes(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		lanes, lengths, limit := make([]int64, 1+random.IntN(200)), make(map[int64]int), 1+random.IntN(3)
		for i := range lanes {
			lanes[i], lengths[int64(i)] = int64(i), random.IntN(1+random.IntN(8))
		}
		each := func(lanes []int64, limit int) (rows []waiting.Row, _ error) {
			for _, lane := range lanes {
				for i := range min(limit, lengths[lane]) {
					rows = append(rows, waiting.Row{Lane: lane, Rank: int64(i)})
				}
			}
			return rows, nil
		}
		got, err := waiting.ScanLanes(lanes, limit, func(lanes []int64, limit int) ([]waiting.Row, error) {
			rows, err := each(lanes, limit)
			return rows[:min(limit, len(rows))], err
		}, each)
		if want, _ := each(lanes, limit); err != nil || !slices.Equal(got, want) {
			t.Fatalf("limit %d: got %v, want %v: %v", limit, got, want, err)
		}
	}
}

// sets has the ledger of each set. One call removes all rows of a set.
type sets map[int64][]byte

func (s sets) NextSet(_ context.Context, after int64) (set int64, encoded []byte, err error) {
	for _, set := range slices.Sorted(maps.Keys(s)) {
		if set > after {
			return set, s[set], nil
		}
	}
	return 0, nil, nil
}

func (sets) Rows(context.Context, int64, int64, int) ([]waiting.Row, error) {
	return []waiting.Row{{To: 1}}, nil
}

func (s sets) RemoveRows(_ context.Context, set, _, _ int64) error {
	delete(s, set)
	return nil
}

// largeSet is an orphan with a row for each sequence up to last. It counts how many deleted rows its reads step over.
type largeSet struct{ last, removed, passed int64 }

func (s *largeSet) NextSet(_ context.Context, after int64) (set int64, encoded []byte, err error) {
	if after > 0 {
		return 0, nil, nil
	}
	s.passed += s.removed
	return min(s.last-s.removed, 1), nil, nil
}

func (s *largeSet) Rows(_ context.Context, _, from int64, limit int) (rows []waiting.Row, _ error) {
	s.passed += max(0, s.removed+1-max(from, 1))
	for to := max(from, s.removed+1); to <= s.last && len(rows) < limit; to++ {
		rows = append(rows, waiting.Row{To: to})
	}
	return rows, nil
}

func (s *largeSet) RemoveRows(_ context.Context, _, from, to int64) error {
	if from <= s.removed+1 {
		s.removed = to
	}
	return nil
}

func TestRemovalDoesNotStepOverDeletedRows(t *testing.T) {
	t.Parallel()
	var orphans waiting.Orphans
	s := &largeSet{last: 30_500}
	if err := orphans.RemoveAll(t.Context(), s); err != nil || s.removed != s.last || s.passed > 0 {
		t.Errorf("RemoveAll: %+v, %v", s, err)
	}
	s = &largeSet{last: 30_500}
	for _, want := range []int64{20_000, s.last} {
		if err := orphans.RemoveSome(t.Context(), s); err != nil || s.removed != want {
			t.Errorf("RemoveSome has removed %d rows, want %d: %v", s.removed, want, err)
		}
	}
}

func TestOrphansAreRemovedInSteps(t *testing.T) {
	t.Parallel()
	naming := func(set int64) []byte {
		l := ledger.New(1)
		l.SetRows(ledger.Rows{Set: set, Count: 1, Floor: 1})
		encoded, _ := l.MarshalBinary()
		return encoded
	}
	want := sets{100: []byte("damaged")}
	for set := int64(1); set <= 30; set++ {
		want[set] = naming(set)
	}
	table := maps.Clone(want)
	table[101], table[102] = nil, naming(1)
	var orphans waiting.Orphans
	for call, left := range []int{len(table), len(want)} {
		if err := orphans.RemoveSome(t.Context(), table); err != nil || len(table) != left {
			t.Fatalf("call %d has left %d sets, want %d: %v", call, len(table), left, err)
		}
	}
	if !maps.EqualFunc(table, want, slices.Equal) {
		t.Errorf("the sets are %v", table)
	}
}
