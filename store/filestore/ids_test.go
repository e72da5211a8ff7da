package filestore_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// TestIDs appends events with new and with known IDs, while IDs move to the index. Each ID must always belong to the same
// sequence, also after a crash.
func TestIDs(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for name, idOf := range idOrders {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testIDs(t, rand.New(rand.NewPCG(1, 2)), idOf)
		})
	}
}

// idOrders has functions that return a new ID for each n.
var idOrders = map[string]func(n int, r *rand.Rand) string{
	"ascending":  func(n int, _ *rand.Rand) string { return fmt.Sprintf("%08d", n) },
	"random":     func(n int, r *rand.Rand) string { return fmt.Sprintf("%x-%d", r.Uint64(), n) },
	"descending": func(n int, _ *rand.Rand) string { return fmt.Sprintf("%08d", 99_999_999-n) },
	"mostly ascending": func(n int, r *rand.Rand) string {
		return fmt.Sprintf("%08d-%d", n+r.IntN(50), n)
	},
	"of all lengths": func(n int, r *rand.Rand) string {
		return fmt.Sprintf("%d%s", n, strings.Repeat("x", r.IntN(248)))
	},
}

// manyPartitions is a number of partitions with which IDs enter the index early.
const manyPartitions = 512

func testIDs(t *testing.T, r *rand.Rand, idOf func(int, *rand.Rand) string) {
	t.Helper()
	const rounds, batch = 60, 40
	s := newStore(t, manyPartitions, rheo.GroupConfig{})
	var ids []string
	for round := range rounds {
		events := make([]rheo.Event, batch)
		first := len(ids)
		for i := range events {
			id := ""
			if len(ids) > 0 && r.IntN(4) == 0 {
				id = ids[r.IntN(len(ids))]
			} else {
				id = idOf(len(ids), r)
				ids = append(ids, id)
			}
			events[i] = rheo.Event{ID: id}
		}
		stored, duplicates, err := appendEvents(t.Context(), s, events...)
		s.must(err)
		added := 0
		for i, event := range stored {
			want := int64(slices.Index(ids, events[i].ID) + 1)
			if want == int64(first+added+1) {
				added++
			}
			if event.ID != events[i].ID || event.Sequence != want {
				t.Fatalf("round %d, %q: stored as %+v, want sequence %d", round, events[i].ID, event, want)
			}
		}
		if duplicates != batch-added {
			t.Fatalf("round %d: %d duplicates, want %d", round, duplicates, batch-added)
		}
		if round%20 == 19 {
			s = s.crash()
		}
	}
	if indexed := s.Indexed("s", 0); indexed < int64(len(ids))-300 {
		t.Fatalf("only %d of %d IDs are in the index", indexed, len(ids))
	}
	for i, id := range ids {
		found, err := rheo.Collect(s.stream.Query(t.Context(), rheo.Filter{IDs: []string{id, id + "?"}}, nil))
		s.must(err)
		if len(found) != 1 || found[0].Sequence != int64(i+1) {
			t.Fatalf("%q was found as %+v, want sequence %d", id, found, i+1)
		}
	}
}

// If several callers append the same IDs at the same time, each event is stored once.
func TestSameIDsAtOnce(t *testing.T) {
	t.Parallel()
	const callers, events = 8, 300
	s := newStore(t, 1, rheo.GroupConfig{})
	errs := make(chan error)
	for range callers {
		go func() {
			for n := 0; n < events; n += 10 {
				batch := make([]rheo.Event, 10)
				for i := range batch {
					batch[i] = rheo.Event{ID: fmt.Sprintf("0-%d", n+i+1)}
				}
				if _, _, err := appendEvents(s.Context(), s, batch...); err != nil {
					errs <- err
					return
				}
			}
			errs <- nil
		}()
	}
	for range callers {
		s.must(<-errs)
	}
	s.has(0, events)
}
