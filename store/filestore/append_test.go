package filestore_test

import (
	"bytes"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// The blocks and the pages of bbolt are one copy each. It makes another one whenever it must map more of the file, so the best of three
// appends counts. The test is not parallel, because it counts the allocations of the whole process.
func TestLargeAppendMakesTwoCopies(t *testing.T) {
	tier.Ordinary(t)
	s := newStore(t, 1, rheo.GroupConfig{})
	const rounds, count, size = 3, 9, 1 << 20
	events := make([]rheo.Event, rounds*count)
	for i := range events {
		events[i] = rheo.Event{ID: strconv.Itoa(i), Payload: rheo.JSON(strings.Repeat(string(rune('a'+i%26)), size))}
	}
	var copies []float64
	for batch := range slices.Chunk(events, count) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, _, err := appendEvents(t.Context(), s, batch...)
		s.must(err)
		runtime.ReadMemStats(&after)
		copies = append(copies, float64(after.TotalAlloc-before.TotalAlloc)/(count*size))
	}
	if slices.Min(copies) > 2.5 {
		t.Errorf("the appends have made %.1f copies", copies)
	}
	logged, err := rheo.Collect(s.stream.Query(t.Context(), rheo.Filter{}, nil))
	s.must(err)
	if !slices.EqualFunc(logged, events, func(a, b rheo.Event) bool { return a.ID == b.ID && bytes.Equal(a.Payload, b.Payload) }) {
		t.Error("the log has other events")
	}
}
