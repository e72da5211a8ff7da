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

func (s sets) RemoveRows(_ context.Context, set int64) error {
	delete(s, set)
	return nil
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
