package filestore_test

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"go.etcd.io/bbolt"
)

var errDisk = errors.New("the disk is on fire")

// commitGate stops each commit until the test decides about it.
type commitGate struct {
	reached chan struct{}
	decide  chan error // nil lets the commit happen
}

func (s *testStore) stopCommits() commitGate {
	g := commitGate{reached: make(chan struct{}), decide: make(chan error)}
	ctx := s.Context()
	s.OnCommit(func(tx *bbolt.Tx) error {
		select {
		case g.reached <- struct{}{}:
		case <-ctx.Done():
		}
		select {
		case err := <-g.decide:
			return commitUnless(err, tx)
		case <-ctx.Done(): // the test has failed
			return commitUnless(ctx.Err(), tx)
		}
	})
	return g
}

// during starts f and returns when its commit is stopped. The channel gets the error of f.
func (g commitGate) during(f func() error) <-chan error {
	ended := make(chan error, 1)
	go func() { ended <- f() }()
	<-g.reached
	return ended
}

// failCommits makes all commits fail.
func (s *testStore) failCommits(err error) {
	s.OnCommit(func(tx *bbolt.Tx) error { return commitUnless(err, tx) })
}

// allowCommits lets all commits happen again. None may be under way.
func (s *testStore) allowCommits() { s.OnCommit((*bbolt.Tx).Commit) }

func commitUnless(err error, tx *bbolt.Tx) error {
	if err == nil {
		return tx.Commit()
	}
	return errors.Join(err, tx.Rollback())
}

func TestFailedAppend(t *testing.T) {
	t.Parallel()
	s := newStore(t, 2, rheo.GroupConfig{})
	s.fill(0, 3)
	s.failCommits(errDisk)
	batch := []rheo.Event{
		{ID: "0-4", Partition: 0, Payload: []byte("1")},
		{ID: "1-1", Partition: 1, Payload: []byte("1")},
	}
	_, _, err := appendEvents(t.Context(), s, batch...)
	s.fails(err, rheo.ErrRefused)
	s.fails(err, errDisk)
	s.has(0, 3)
	s.has(1, 0)
	s.fails(s.EnsureStream(t.Context(), "t", rheo.StreamConfig{}), rheo.ErrRefused)
	s.fails(s.EnsureGroup(t.Context(), "s", "h", rheo.GroupConfig{}, make([]int64, 2)), rheo.ErrRefused)

	s.allowCommits()
	stored, duplicates, err := appendEvents(t.Context(), s, batch...)
	s.must(err)
	if duplicates != 0 || stored[0].Sequence != 4 || stored[1].Sequence != 1 {
		t.Fatalf("stored as %+v, with %d duplicates", stored, duplicates)
	}
	s.has(0, 4)
	s.has(1, 1)
	s.must(s.EnsureStream(t.Context(), "t", rheo.StreamConfig{}))
	s.must(s.EnsureGroup(t.Context(), "s", "h", rheo.GroupConfig{}, make([]int64, 2)))
	s.crash().has(0, 4)
}

// A full disk can have space again, so the caller should try again.
func TestFullDiskIsUnavailable(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.failCommits(syscall.ENOSPC)
	_, _, err := appendEvents(t.Context(), s, rheo.Event{ID: "0-1"})
	s.fails(err, rheo.ErrUnavailable)
	s.fails(err, syscall.ENOSPC)
	s.allowCommits()
	s.fill(0, 1)
}

// The second append of an ID waits for the commit of the first. If that fails, the second one stores the event.
func TestDuplicateOfPendingAppend(t *testing.T) {
	t.Parallel()
	for _, decision := range []error{nil, errDisk} {
		s := newStore(t, 1, rheo.GroupConfig{})
		g := s.stopCommits()
		var first, second []rheo.Event
		duplicates := 0
		firstEnded := g.during(func() (err error) {
			first, _, err = appendEvents(s.Context(), s, rheo.Event{ID: "0-1"})
			return err
		})
		secondEnded := make(chan error, 1)
		go func() {
			var err error
			second, duplicates, err = appendEvents(s.Context(), s, rheo.Event{ID: "0-1"})
			secondEnded <- err
		}()
		select {
		case err := <-secondEnded:
			t.Fatalf("the second append ended before the first: %v", err)
		case <-time.After(20 * time.Millisecond):
		}
		g.decide <- decision
		if decision != nil {
			s.fails(<-firstEnded, errDisk)
			<-g.reached
			g.decide <- nil
		} else {
			s.must(<-firstEnded)
			if first[0].Sequence != 1 {
				t.Fatalf("the first append stored %+v", first[0])
			}
		}
		s.must(<-secondEnded)
		if second[0].Sequence != 1 || (duplicates == 1) != (decision == nil) {
			t.Fatalf("the second append stored %+v, with %d duplicates", second[0], duplicates)
		}
		s.allowCommits()
		s.has(0, 1)
	}
}

// The second append of an ID has another content. It can only be compared when the first one is on disk.
func TestConflictWithPendingAppend(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	g := s.stopCommits()
	first := g.during(func() error {
		_, _, err := appendEvents(s.Context(), s, rheo.Event{ID: "0-1", Payload: []byte("1")})
		return err
	})
	second := make(chan error, 1)
	go func() {
		_, _, err := appendEvents(s.Context(), s, rheo.Event{ID: "0-2"}, rheo.Event{ID: "0-1", Payload: []byte("2")})
		second <- err
	}()
	g.decide <- nil
	s.must(<-first)
	s.fails(<-second, rheo.ErrConflict)
	s.allowCommits()
	s.has(0, 1)
}

// If the commit of a settle fails, nothing of it remains, and its leases are still valid.
func TestFailedSettle(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{MaxAttempts: 2})
	s.fill(0, 6)
	d := s.takes(4, "1/1", "2/1", "3/1", "4/1")
	g := s.stopCommits()
	ended := g.during(func() error {
		_, err := s.Settle(s.Context(), store.SettleRequest{Stream: "s", Group: "g", Settlements: []store.Settlement{
			{Lease: d[0].Lease, Outcome: store.Acknowledge},
			{Lease: d[1].Lease, Outcome: store.Retry},
			{Lease: d[2].Lease, Outcome: store.Reject},
		}})
		return err
	})
	s.frontier(0, 0) // nothing of it is visible yet
	g.decide <- errDisk
	s.fails(<-ended, rheo.ErrRefused)
	s.allowCommits()

	s.frontier(0, 0)
	s.takes(1, "5/1")
	s.must(s.renew(time.Hour, d[1], d[3]))
	s.clock.Advance(2 * time.Minute)
	s.takes(9, "1/1", "3/1", "5/1", "6/1")
	s.must(s.ack(d[1], d[3]))
	s.frontier(0, 0)
}

// A failed commit does not end the lease log.
func TestFailedSettleThenCrash(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, 3)
	d := s.takes(1, "1/1")
	s.failCommits(errDisk)
	s.fails(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Retry}, d...), rheo.ErrRefused)
	d = append(d, s.takes(1, "2/1")...)
	s = s.crash()
	s.must(s.ack(d...))
	s.must(s.ack(s.takes(9, "3/1")...))
	s.crash().frontier(3, 0)
}

// The dead letters that a fetch finds are on disk before it returns. If they cannot be written, the next fetch finds them again.
func TestFailedDeadLetterOfFetch(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, 1)
	for _, take := range []func(){
		func() { s.takes(1, "1/1") }, func() { s.takes(1, "1/1") }, func() { s.takesAlone("1/1") }, func() { s.takesAlone("1/1") },
	} {
		take()
		s.clock.Advance(time.Hour) // the lease ends
	}
	s.failCommits(errDisk)
	_, report, err := s.Fetch(t.Context(), newFetch(1))
	s.fails(err, errDisk)
	if len(report.Dead) > 0 {
		t.Errorf("a failed fetch reports the dead letters %+v", report.Dead)
	}
	s.frontier(0, 0)
	s.allowCommits()
	s.fill(0, 1)
	d, report, err := s.Fetch(t.Context(), newFetch(9))
	s.must(err)
	s.came(d, "2/1")
	if len(report.Dead) != 1 || report.Dead[0].Range != (store.Range{From: 1, To: 1}) {
		t.Errorf("the dead letters are %+v, want event 1", report.Dead)
	}
	s.frontier(1, 1)
	s.must(s.ack(d...))
	s.crash().frontier(2, 1)
}

// No fetch sees a replay before it is on disk.
func TestFailedReplay(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.fill(0, 3)
	d := s.takes(3, "1/1", "2/1", "3/1")
	s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Reject, Reason: "no"}, d...))
	g := s.stopCommits()
	ended := g.during(func() error {
		_, err := s.replay(1)
		return err
	})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, _, err := s.Fetch(ctx, newFetch(1))
	s.fails(err, context.DeadlineExceeded)
	fetched := make(chan []*rheo.Delivery, 1)
	go func() {
		deliveries, err := s.tryFetch(9)
		if err != nil {
			t.Error(err)
		}
		fetched <- deliveries
	}()
	g.decide <- errDisk
	s.fails(<-ended, rheo.ErrRefused)
	if deliveries := <-fetched; len(deliveries) > 0 {
		t.Fatalf("%d events of a failed replay were delivered", len(deliveries))
	}
	s.frontier(3, 3)
	s.allowCommits()
	n, err := s.replay(2)
	s.must(err)
	if n != 2 {
		t.Fatalf("%d events were replayed", n)
	}
	s.takes(9, "2/1", "3/1")
	s.crash().frontier(1, 1)
}

// An ordered group delivers the next event only after the settle of the one before is on disk.
func TestOrderedGroupWaitsForSettle(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{Ordering: rheo.OrderingPartition})
	s.fill(0, 2)
	d := s.takes(1, "1/1")
	g := s.stopCommits()
	ended := g.during(func() error { return s.ack(d...) })
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, _, err := s.Fetch(ctx, newFetch(1))
	s.fails(err, context.DeadlineExceeded)
	g.decide <- errDisk
	s.fails(<-ended, rheo.ErrRefused)
	s.allowCommits()
	s.takes(9)
	s.must(s.ack(d...))
	s.takes(9, "2/1")
}

// If a commit was written but perhaps not synced, its outcome is unknown, and nothing more is written.
func TestAmbiguousCommit(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.OnCommit(func(tx *bbolt.Tx) error { return errors.Join(tx.Commit(), errDisk) })
	_, _, err := appendEvents(t.Context(), s, rheo.Event{ID: "0-1"})
	s.fails(err, rheo.ErrAmbiguous)
	s.fails(err, errDisk)
	s.allowCommits()
	_, _, err = appendEvents(t.Context(), s, rheo.Event{ID: "0-2"})
	s.fails(err, rheo.ErrRefused)
	if errors.Is(err, rheo.ErrAmbiguous) {
		t.Errorf("the outcome of a refused append is unknown: %v", err)
	}
	_, err = s.tryFetch(1)
	s.fails(err, rheo.ErrRefused)
	s.must(s.Close())
	s = openStore(t, s.Dir(), s.clock)
	s.has(0, 1)
	s.fill(0, 1)
	s.has(0, 2)
}

func TestContextEndsWhileWaiting(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	g := s.stopCommits()
	first, cancelFirst := context.WithCancel(t.Context())
	ended := g.during(func() error {
		_, _, err := appendEvents(first, s, rheo.Event{ID: "0-1"})
		return err
	})
	waiting, cancelWaiting := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancelWaiting()
	_, _, err := appendEvents(waiting, s, rheo.Event{ID: "never"})
	s.fails(err, context.DeadlineExceeded)
	if errors.Is(err, rheo.ErrAmbiguous) {
		t.Errorf("the outcome of an append that never began is unknown: %v", err)
	}
	cancelFirst()
	err = <-ended
	s.fails(err, rheo.ErrAmbiguous)
	s.fails(err, context.Canceled)
	g.decide <- nil
	go func() {
		<-g.reached
		g.decide <- nil
	}()
	stored, _, err := appendEvents(t.Context(), s, rheo.Event{ID: "0-2"})
	s.must(err)
	if stored[0].Sequence != 2 {
		t.Fatalf("the event has sequence %d", stored[0].Sequence)
	}
	s.has(0, 2)
	s.allowCommits()
}

func TestClosedStore(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	s.must(s.Close())
	_, _, err := appendEvents(t.Context(), s)
	s.fails(err, rheo.ErrClosed)
	_, err = s.Streams(t.Context())
	s.fails(err, rheo.ErrClosed)
	s.must(s.Close())
}
