package mysqlstore

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestLookHasBusyStreamsAndSomeOthers(t *testing.T) {
	t.Parallel()
	const busy = "tenant-1234"
	streams := make([]string, 2000)
	for i := range streams {
		streams[i] = fmt.Sprintf("tenant-%04d", i)
	}
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	var c streamChooser
	c.noteChange(busy, now)
	reached := make(map[string]bool)
	for range 200 {
		chosen := c.choose(streams, 0.001, now)
		if len(chosen) > minStreamsPerPoll+1 || !slices.Contains(chosen, busy) {
			t.Fatalf("a look has these streams: %v", chosen)
		}
		for _, name := range chosen {
			reached[name] = true
		}
	}
	if len(reached) != len(streams) {
		t.Errorf("200 looks have reached %d of %d streams", len(reached), len(streams))
	}
	if chosen := c.choose(streams, 0.001, now.Add(busyTime)); slices.Contains(chosen, busy) {
		t.Error("a stream without changes is still busy")
	}
	if chosen := c.choose(streams, 1, now); !slices.Equal(chosen, streams) {
		t.Errorf("the look of an idle process has %d of %d streams", len(chosen), len(streams))
	}
}
