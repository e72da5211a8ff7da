package filestore_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/ledger"
	"go.etcd.io/bbolt"
)

// fillKeyed appends n events with keys of their own to partition 0.
func (s *testStore) fillKeyed(n int) {
	s.Helper()
	last := s.last(0)
	events := make([]rheo.Event, n)
	for i := range events {
		events[i].ID = fmt.Sprint("0-", last+int64(i)+1)
		events[i].Key = events[i].ID
	}
	_, _, err := appendEvents(s.Context(), s, events...)
	s.must(err)
}

// failNew lets n new events wait for an hour. The next fetch that finds an event parks them.
func (s *testStore) failNew(n int) {
	s.Helper()
	s.fillKeyed(n)
	s.must(settle(s.Context(), s, "g", store.Settlement{Outcome: store.Retry, Delay: time.Hour, Reason: "down"}, s.fetch(n)...))
}

// newParked returns a store whose first n events wait in rows. One more event is finished.
func newParked(t *testing.T, n int, config rheo.GroupConfig) *testStore {
	t.Helper()
	s := newStore(t, 1, config)
	s.failNew(n)
	s.fillKeyed(1)
	s.must(s.ack(s.takes(1, fmt.Sprint(n+1, "/1"))...))
	s.hasRows(n)
	return s
}

// hasRows expects rows that are all heads, and so have three entries each.
func (s *testStore) hasRows(n int) {
	s.Helper()
	if got := s.CountKeys()["waiting"]; got != 3*n {
		s.Fatalf("the rows have %d entries, want %d", got, 3*n)
	}
}

// drains expects that the events from first to last come once more after their first failure, and nothing else.
func (s *testStore) drains(first, last int64) {
	s.Helper()
	var got, want []int64
	for deliveries := s.fetch(70); len(deliveries) > 0; deliveries = s.fetch(70) {
		for _, d := range deliveries {
			if got = append(got, d.Sequence); d.Attempt != 2 || d.LastError != "down" {
				s.Fatalf("event %d is on attempt %d after %q", d.Sequence, d.Attempt, d.LastError)
			}
		}
		s.must(s.ack(deliveries...))
	}
	for sequence := first; sequence <= last; sequence++ {
		want = append(want, sequence)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		s.Fatalf("fetched %v, want %d to %d", got, first, last)
	}
	s.frontier(s.last(0), 0)
	s.hasRows(0)
}

// Each step is tried with a commit that fails, and with one that succeeds. The process may end after each.
func TestRowsChangeWithTheirLedger(t *testing.T) {
	t.Parallel()
	for _, crashes := range []bool{false, true} {
		s := newStore(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingKey})
		step := func(rowsBefore, rowsAfter int, want ...string) []*rheo.Delivery {
			s.failCommits(errDisk)
			_, err := s.tryFetch(2)
			s.fails(err, errDisk)
			s.allowCommits()
			if crashes {
				s = s.crash()
			}
			s.hasRows(rowsBefore)
			deliveries := s.takes(2, want...)
			if crashes {
				s = s.crash()
			}
			s.hasRows(rowsAfter)
			s.frontier(0, 0)
			return deliveries
		}
		s.failNew(100)
		s.fillKeyed(1)
		healthy := step(0, 100, "101/1")
		s.must(s.ack(healthy...))
		s.clock.Advance(time.Hour)
		step(100, 98, "1/2", "2/2")
		s.clock.Advance(time.Minute)
		s.drains(1, 100)
	}
}

// The lease log has a ledger that names rows.
func TestLeaseLogBesideRows(t *testing.T) {
	t.Parallel()
	s := newParked(t, 100, rheo.GroupConfig{})
	s.fillKeyed(1)
	s.takes(10, "102/1")
	s = s.crash()
	s.must(s.ack(s.takes(10, "102/1")...))
	s.clock.Advance(time.Hour)
	s.drains(1, 100)
}

func TestHealthyEventWritesNoRows(t *testing.T) {
	t.Parallel()
	var pages []int64
	for _, n := range []int{100, 2000} {
		s := newParked(t, n, rheo.GroupConfig{Ordering: rheo.OrderingKey})
		s.fillKeyed(1)
		s.failCommits(errDisk) // the fetch needs none
		healthy := s.takes(10, fmt.Sprint(n+2, "/1"))
		s.OnCommit(func(tx *bbolt.Tx) error {
			err := tx.Commit()
			stats := tx.Stats()
			pages = append(pages, stats.GetPageCount())
			return err
		})
		s.must(s.ack(healthy...))
	}
	if len(pages) != 2 || pages[1] > pages[0] {
		t.Errorf("the acknowledgements beside few and many rows have written %v pages", pages)
	}
}

func TestRowsWithoutLedgerAreRemoved(t *testing.T) {
	t.Parallel()
	const n = 400 // more than one step removes
	seek := func(s *testStore) { s.must(s.Seek(s.Context(), "s", "g", []int64{n})) }
	for name, end := range map[string]func(*testStore) *testStore{
		"group deleted":  func(s *testStore) *testStore { s.must(s.DeleteGroup(s.Context(), "s", "g")); return s },
		"stream deleted": func(s *testStore) *testStore { s.must(s.DeleteStream(s.Context(), "s")); return s },
		"seek":           func(s *testStore) *testStore { seek(s); return s },
		"seek and crash": func(s *testStore) *testStore {
			s.OnCommit(func(tx *bbolt.Tx) error {
				s.failCommits(errDisk)
				return tx.Commit()
			})
			seek(s)
			return s.crash()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := end(newParked(t, n, rheo.GroupConfig{}))
			for i := range 3 { // each waits for a commit, and so for a step
				s.must(s.EnsureStream(t.Context(), fmt.Sprint("other-", i), rheo.StreamConfig{}))
			}
			s.hasRows(0)
		})
	}
}

func TestLostRowsAreNoticed(t *testing.T) {
	t.Parallel()
	name := []byte("waiting")
	for what, damage := range map[string]func(*bbolt.Tx) error{
		"all": func(tx *bbolt.Tx) error { return tx.DeleteBucket(name) },
		"one entry": func(tx *bbolt.Tx) error {
			k, _ := tx.Bucket(name).Cursor().Last()
			return tx.Bucket(name).Delete(k)
		},
	} {
		s := newParked(t, 100, rheo.GroupConfig{})
		s.must(s.Close())
		db, err := bbolt.Open(filepath.Join(s.Dir(), "rheo.db"), 0o600, nil)
		s.must(err)
		s.must(db.Update(damage))
		s.must(db.Close())
		damaged := filestore.New(s.Dir(), nil)
		if err := damaged.Open(t.Context()); err == nil || !strings.Contains(err.Error(), "waiting events") {
			t.Errorf("%s lost: the error is %v", what, err)
		}
		s.must(damaged.Close())
	}
}

// A copy of a group replays its open events, which may be more than a ledger holds.
func TestReplayMakesRoom(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const n = ledger.DefaultMaxRuns + 500
	s := newStore(t, 1, rheo.GroupConfig{})
	for range 3 {
		s.fill(0, 2*n/3)
	}
	s.must(s.Seek(t.Context(), "s", "g", []int64{2 * n}))
	var scattered []store.Range
	for i := range int64(n) {
		scattered = append(scattered, store.Range{From: 2*i + 1, To: 2*i + 1})
	}
	for part := range slices.Chunk(scattered, n/3) {
		_, err := s.Repair(t.Context(), store.RepairRequest{Stream: "s", Group: "g", Action: store.Replay, Ranges: map[int][]store.Range{0: part}})
		s.must(err)
	}
	if info, err := s.crash().stream.Group("g").Info(t.Context()); err != nil || info.Unfinished != n {
		t.Errorf("%d events are unfinished, want %d: %v", info.Unfinished, n, err)
	}
}
