package filestore_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storetest"
	"go.etcd.io/bbolt"
)

// faults are what can go wrong in a commit. If the lease log fails, the database takes its place: see TestLeaseLogWithoutSpace.
var faults = map[string]func(s *testStore, cancel func()){
	"no commit": func(s *testStore, _ func()) {
		s.failCommits(errDisk)
	},
	"an unsure commit": func(s *testStore, _ func()) {
		s.OnCommit(func(tx *bbolt.Tx) error { return errors.Join(tx.Commit(), errDisk) })
	},
	"a canceled commit": func(s *testStore, cancel func()) {
		s.OnCommit(func(tx *bbolt.Tx) error {
			cancel()
			return tx.Commit()
		})
	},
}

// TestErrorsTellTheTruth makes each change with each fault. If the error does not say that the outcome is unknown, nothing may have
// changed.
func TestErrorsTellTheTruth(t *testing.T) {
	t.Parallel()
	changes := storetest.Changes()
	maps.Copy(changes, removals)
	for name, change := range changes {
		for what, fault := range faults {
			t.Run(name+", "+what, func(t *testing.T) {
				t.Parallel()
				s := openStore(t, t.TempDir(), storetest.NewClock())
				leased := storetest.PrepareChanges(t, s, s.clock)
				s.clock.Advance(time.Second) // so that the store can tell when it has heard of a group
				before := s.describe()
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				fault(s, cancel)
				err := change(ctx, s, leased)
				_ = s.AwaitCommits(t.Context()) // it fails at once if the store has stopped
				if after := s.describe(); !errors.Is(err, rheo.ErrAmbiguous) && (after != before) != (err == nil) {
					t.Fatalf("the error is %v, and the store had\n%s\nand has\n%s", err, before, after)
				}
			})
		}
	}
}

// If the context of a renewal ends while it waits for the commit of a replay, it renews no lease, and says so.
func TestCanceledRenewal(t *testing.T) {
	t.Parallel()
	s := newStore(t, 2, rheo.GroupConfig{})
	s.fill(0, 1)
	s.fill(1, 1)
	d := s.fetch(2)
	g := s.stopCommits()
	ended := g.during(func() error {
		_, err := s.Repair(s.Context(), store.RepairRequest{
			Stream: "s", Group: "g", Action: store.Replay, Ranges: map[int][]store.Range{1: {{From: 1, To: 1}}},
		})
		return err
	})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	err := s.renewIn(ctx, time.Hour, d...)
	s.fails(err, context.DeadlineExceeded)
	if errors.Is(err, rheo.ErrAmbiguous) {
		t.Errorf("the outcome of a renewal that never began is unknown: %v", err)
	}
	g.decide <- nil
	s.must(<-ended)
	s.allowCommits()
	s.clock.Advance(2 * time.Minute)
	s.takes(9, "1/1", "1/1")
}

// describe returns everything that a store shows.
func (s *testStore) describe() string {
	s.Helper()
	var all strings.Builder
	ctx := s.Context()
	streams, err := s.Streams(ctx)
	s.must(err)
	for _, stream := range streams {
		fmt.Fprintf(&all, "%+v\n", stream)
		groups, err := s.Groups(ctx, stream.Name)
		s.must(err)
		for _, g := range groups {
			letters, err := s.DeadLetters(ctx, stream.Name, g.Name, nil, 100)
			s.must(err)
			pending, err := s.Pending(ctx, store.PendingRequest{Stream: stream.Name, Group: g.Name, Limit: 100})
			s.must(err)
			fmt.Fprintf(&all, "%+v\n%+v\n%+v\n", g, letters, pending)
		}
	}
	return all.String()
}
