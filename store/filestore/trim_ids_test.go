package filestore_test

import (
	"fmt"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// The log loses one event at a time, so at some point its first event is the last that a leaf of the ID index has.
func TestFirstEventKeepsItsID(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const n = 300
	s := newStore(t, manyPartitions, rheo.GroupConfig{})
	appendID := func(number int64) int64 {
		stored, _, err := appendEvents(t.Context(), s, rheo.Event{ID: fmt.Sprintf("%0100d", number)})
		s.must(err)
		return stored[0].Sequence
	}
	for number := int64(1); number <= n; number++ {
		appendID(number)
	}
	if leaves := s.CountKeys()["index"] - manyPartitions; leaves < 2 {
		t.Fatalf("the index has only %d leaves", leaves)
	}
	for first := int64(2); first <= n; first++ {
		s.trim(first - 1)
		if sequence := appendID(first); sequence != first {
			t.Fatalf("the ID of event %d was stored again, as event %d", first, sequence)
		}
	}
}
