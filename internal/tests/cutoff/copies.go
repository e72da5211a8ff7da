package cutoff

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheocopy"
	"github.com/rheo-go/rheo/store/memstore"
)

// Copies and imports need a source stream. The source is in memory, so every interrupted command belongs to the target,
// which is the setup's own stream.

// fillSource creates a source with events in every state, including scheduled and erased ones.
func fillSource(s *setup) {
	clock := new(Clock)
	// With a clock this far ahead, a copy always gives waiting events the maximum delay, regardless of when it runs.
	clock.advance(200 * 365 * 24 * time.Hour)
	memory := memstore.New(&memstore.Options{Clock: clock})
	s.source = newSetup(s.t, &Config{Clock: clock, Caller: memory, Other: memory}, call{beginsEmpty: true})
	source := s.source
	source.start = s.start
	source.create()
	source.fill()
	for partition := range partitions {
		source.appendEvents(source.other,
			source.newEvent(partition, "added", "new", person), source.newEvent(partition, "gone", "new", "customer-0"))
	}
	scheduleSome(source)
	_, err := source.other.stream.EraseKeys(s.t.Context(), "customer-0")
	s.must(err)
}

func copySource(ctx context.Context, s *setup, by process) error {
	_, err := rheocopy.Copy(ctx, s.source.other.store, by.store, s.source.name, &rheocopy.Options{As: s.name})
	return err
}

// exportSource exports the source. The target already has some of the exported events and erased IDs, but not all.
func exportSource(s *setup) {
	fillSource(s)
	_, err := rheocopy.Export(s.t.Context(), s.source.other.store, s.source.name, &s.export, nil)
	s.must(err)
}

func importSource(ctx context.Context, s *setup, by process) error {
	lines := func(yield func([]byte, error) bool) {
		for line := range bytes.Lines(s.export.Bytes()) {
			if !yield(line, nil) {
				return
			}
		}
	}
	_, err := rheocopy.Import(ctx, by.store, s.name, lines, &rheocopy.ImportOptions{KeepPartitions: true})
	return err
}

// checkStandIns checks that no consumer can receive the placeholder event that an import appends for an erased ID.
func checkStandIns(s *setup, where string) {
	s.t.Helper()
	if s.config.Clock.Now().After(time.Now()) { // the import's pause is timed by the real clock
		return
	}
	ids := make([]string, partitions)
	for partition := range ids {
		ids[partition] = fmt.Sprint(partition, "-gone")
	}
	standIns, err := rheo.Collect(s.other.stream.Query(s.t.Context(), rheo.Filter{IDs: ids}, nil))
	s.must(err)
	groups, err := s.other.store.Groups(s.t.Context(), s.name)
	s.must(err)
	if len(standIns) > 0 && slices.ContainsFunc(groups, func(g rheo.GroupInfo) bool { return g.Paused == "" }) {
		s.t.Errorf("%s: consumers can get the erased event %s", where, describeEvent(&standIns[0]))
	}
}
