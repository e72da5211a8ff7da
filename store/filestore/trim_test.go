package filestore_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storetest"
)

// trim removes the events of partition 0 up to a sequence.
func (s *testStore) trim(through int64) {
	s.Helper()
	for n := int64(1); n > 0; {
		var err error
		n, err = s.Trim(s.Context(), store.TrimRequest{Stream: "s", Through: []int64{through}, Limit: 500})
		s.must(err)
	}
}

// TestIDsAfterTrim appends events with new IDs, with those of removed events and with those of events that are left, while events are
// removed. The index must not grow: in the end, it has few entries.
func TestIDsAfterTrim(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for name, idOf := range idOrders {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testIDsAfterTrim(t, rand.New(rand.NewPCG(3, 4)), idOf)
		})
	}
}

func testIDsAfterTrim(t *testing.T, r *rand.Rand, idOf func(int, *rand.Rand) string) {
	t.Helper()
	const rounds, batch, left = 150, 40, 700
	s := newStore(t, manyPartitions, rheo.GroupConfig{})
	var all []string                  // by sequence
	sequences := make(map[string]int) // of the events that are left
	first, made, mostLeaves := 1, 0, 0
	for round := range rounds {
		events, want := make([]rheo.Event, batch), make([]int, batch)
		for i := range events {
			id := idOf(made, r)
			made++
			if len(all) > 0 && r.IntN(4) == 0 {
				id = all[r.IntN(len(all))]
			}
			if want[i] = sequences[id]; want[i] == 0 {
				all = append(all, id)
				want[i], sequences[id] = len(all), len(all)
			}
			events[i].ID = id
		}
		stored, _, err := appendEvents(t.Context(), s, events...)
		s.must(err)
		for i := range stored {
			if stored[i].Sequence != int64(want[i]) {
				t.Fatalf("round %d: %q was stored at %d, want %d; the first event is %d", round, events[i].ID, stored[i].Sequence, want[i], first)
			}
		}
		if len(all)-first > left {
			through := len(all) - left + r.IntN(left/2)
			for ; first <= through; first++ {
				delete(sequences, all[first-1])
			}
			s.trim(int64(through))
		}
		if round%30 == 29 {
			s = s.crash()
		}
		mostLeaves = max(mostLeaves, s.CountKeys()["index"]-manyPartitions)
	}
	for _, id := range slices.Sorted(maps.Keys(sequences)) {
		found, err := rheo.Collect(s.stream.Query(t.Context(), rheo.Filter{IDs: []string{id}}, nil))
		s.must(err)
		if len(found) != 1 || found[0].Sequence != int64(sequences[id]) {
			t.Fatalf("%q was found as %+v, want sequence %d", id, found, sequences[id])
		}
	}
	if s.Indexed("s", 0) < int64(first) {
		t.Fatalf("the index ends at %d, before the first event %d", s.Indexed("s", 0), first)
	}
	t.Logf("%d events, %d are left; the index had up to %d leaves", len(all), len(sequences), mostLeaves)
	if most := 120; mostLeaves > most {
		t.Errorf("the index had %d leaves for %d events", mostLeaves, left)
	}
	s.trim(int64(len(all)))
	if keys := s.CountKeys(); keys["events"] != 1 || keys["index"] > manyPartitions+1 {
		t.Errorf("without events, the database has %v", keys)
	}
}

// Running consumers trim every ten seconds. That writes nothing if there is nothing to remove.
func TestIdleTrimWritesNothing(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, 5)
	s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Reject}, s.fetch(1)...))
	s.trim(3)
	s.failCommits(errDisk)
	s.trim(3)
	s.must(s.EnsureStream(t.Context(), "s", rheo.StreamConfig{Partitions: 1}))
	s.createGroup("g", 1, rheo.GroupConfig{})
}

// If a stream has a limit, the file does not grow.
func TestFileDoesNotGrow(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	size := func() int64 {
		info, err := os.Stat(filepath.Join(s.Dir(), "rheo.db"))
		s.must(err)
		return info.Size()
	}
	var before int64
	const rounds = 120
	for round := range rounds {
		s.fill(0, 1000)
		s.trim(s.last(0) - 20_000)
		if round == rounds/2 {
			before = size()
		}
	}
	if after := size(); after > before {
		t.Errorf("the file had %d bytes and has %d", before, after)
	}
}

// removals are changes that storetest.Changes does not have.
var removals = map[string]storetest.Change{
	"trim": func(ctx context.Context, s rheo.Store, _ []*rheo.Delivery) error {
		_, err := s.Trim(ctx, store.TrimRequest{Stream: "changed", Through: []int64{5, 5}, Limit: 7})
		return err
	},
	"erase": func(ctx context.Context, s rheo.Store, _ []*rheo.Delivery) error {
		_, err := s.Erase(ctx, store.EraseRequest{Stream: "changed", Ranges: map[int][]store.Range{0: {{From: 3, To: 3}}, 1: {{From: 1, To: 3}}}})
		return err
	},
	"delete stream": func(ctx context.Context, s rheo.Store, _ []*rheo.Delivery) error {
		return s.DeleteStream(ctx, "changed")
	},
	"delete group": func(ctx context.Context, s rheo.Store, _ []*rheo.Delivery) error {
		return s.DeleteGroup(ctx, "changed", "g")
	},
	"change stream": func(ctx context.Context, s rheo.Store, _ []*rheo.Delivery) error {
		return s.EnsureStream(ctx, "changed", rheo.StreamConfig{MaxAge: time.Hour})
	},
	"change group": func(ctx context.Context, s rheo.Store, _ []*rheo.Delivery) error {
		return s.EnsureGroup(ctx, "changed", "g", rheo.GroupConfig{MaxAttempts: 7}, []int64{0, 0})
	},
	"keep alive": func(ctx context.Context, s rheo.Store, _ []*rheo.Delivery) error {
		return s.KeepAlive(ctx, []store.GroupName{{Stream: "changed", Group: "g"}})
	},
}

// If the process ends while a stream is deleted, the next trim removes what is left.
func TestInterruptedDeletion(t *testing.T) {
	t.Parallel()
	s := newStore(t, 2, rheo.GroupConfig{})
	s.must(s.EnsureStream(t.Context(), "other", rheo.StreamConfig{}))
	empty := s.CountKeys()
	s.fill(0, 50)
	s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Reject}, s.fetch(20)...))
	s.trim(10)
	g := s.stopCommits()
	ended := g.during(func() error { return s.DeleteStream(s.Context(), "s") })
	g.decide <- nil
	<-g.reached
	g.decide <- errDisk
	err := <-ended
	s.fails(err, rheo.ErrAmbiguous)
	s.fails(err, errDisk)
	s.allowCommits()
	s = s.crash()
	_, err = s.stream.Info(t.Context())
	s.fails(err, rheo.ErrNotFound)
	if keys := s.CountKeys(); keys["events"] == 0 || keys["deadletters"] == 0 {
		t.Fatalf("nothing is left to remove: %v", keys)
	}
	s.must(s.EnsureStream(t.Context(), "s", rheo.StreamConfig{Partitions: 2}))
	s.createGroup("g", 2, rheo.GroupConfig{})
	s.fill(0, 3)
	_, err = s.Trim(t.Context(), store.TrimRequest{Stream: "other", Through: []int64{0}, Limit: 1})
	s.must(err)
	s.takes(9, "1/1", "2/1", "3/1")
	s.trim(3)
	got := s.CountKeys()
	got["events"]-- // the first sequence
	if fmt.Sprint(got["events"], got["deadletters"], got["ledgers"], got["kept"], got["deleted"], got["index"], got["groups"]) !=
		fmt.Sprint(0, 0, empty["ledgers"], 3, 0, empty["index"], 1) { // the group still has three events in flight
		t.Errorf("the database has %v, and had %v at first", got, empty)
	}
}

// After a crash, a group does not forget what its filter has passed and what it has missed.
func TestPassedEventsAfterCrash(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, 10)
	s.trim(4)
	r := newFetch(5)
	r.Where = []store.Predicate{{Field: "id", Op: "in", Values: []any{"0-8"}}}
	d, report, err := s.Fetch(t.Context(), r)
	s.must(err)
	s.came(d, "8/1")
	if report.Missed != 4 || report.Skipped != 9 {
		t.Errorf("the report is %+v", report)
	}
	s = s.crash()
	info, err := s.stream.Group("g").Info(t.Context())
	s.must(err)
	if info.Missed != 4 || info.Unfinished != 1 {
		t.Errorf("after a crash, the group is %+v", info)
	}
	s.takes(9, "8/1")
}

// A failed trim has removed nothing, also for a fetch and an append that come later.
func TestFailedTrim(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, 9)
	s.failCommits(errDisk)
	_, err := s.Trim(t.Context(), store.TrimRequest{Stream: "s", Through: []int64{5}, Limit: 9})
	s.fails(err, errDisk)
	s.fails(s.DeleteStream(t.Context(), "s"), errDisk)
	s.fails(s.DeleteGroup(t.Context(), "s", "g"), errDisk)
	s.allowCommits()
	s.has(0, 9)
	stored, duplicates, err := appendEvents(t.Context(), s, rheo.Event{ID: "0-3", Payload: []byte(`{"n":1}`)})
	s.must(err)
	if duplicates != 1 || stored[0].Sequence != 3 {
		t.Errorf("stored as %+v", stored)
	}
	s.takes(3, "1/1", "2/1", "3/1")
	s.trim(5)
	if err := errors.Join(s.DeleteGroup(t.Context(), "s", "g"), s.DeleteStream(t.Context(), "s")); err != nil {
		t.Error(err)
	}
}
