package filestore_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// Calls that share a commit are staged one after the other, and the store publishes nothing until the commit is over.
// A trim or an erasure must therefore go by what the earlier calls have staged.

// commitTogether runs the calls in one commit, in the given order. Call it inside a synctest bubble.
func (s *testStore) commitTogether(calls ...func() error) {
	s.Helper()
	s.queueBehind(func() error { return s.EnsureStream(s.Context(), "other", rheo.StreamConfig{}) }, calls...)
}

// queueBehind makes the calls wait for the commit of first, so that they share the next commit.
func (s *testStore) queueBehind(first func() error, calls ...func() error) {
	s.Helper()
	gate := s.stopCommits()
	ended := []<-chan error{gate.during(first)}
	for _, call := range calls {
		result := make(chan error, 1)
		go func() { result <- call() }()
		synctest.Wait()
		ended = append(ended, result)
	}
	s.allowCommits() // the stopped commit still waits for its decision
	gate.decide <- nil
	for _, result := range ended {
		s.must(<-result)
	}
}

// trimming returns a call that trims partition 0.
func (s *testStore) trimming(through int64, planned store.Retention) func() error {
	return func() error {
		_, err := s.Trim(s.Context(), store.TrimRequest{Stream: "s", Through: []int64{through}, Limit: 100, Retention: planned})
		return err
	}
}

// erasing returns a call that erases events of partition 0.
func (s *testStore) erasing(from, to int64) func() error {
	return func() error {
		_, err := s.Erase(s.Context(), store.EraseRequest{Stream: "s", Ranges: map[int][]store.Range{0: {{From: from, To: to}}}})
		return err
	}
}

func (s *testStore) settling(how store.Settlement, deliveries ...*rheo.Delivery) func() error {
	return func() error { return settle(s.Context(), s, "g", how, deliveries...) }
}

// stores expects the sequences of the events and retained copies in partition 0.
func (s *testStore) stores(want ...int64) {
	s.Helper()
	var got []int64
	for _, e := range s.readAll() {
		got = append(got, e.Sequence)
	}
	if !slices.Equal(got, want) {
		s.Errorf("the store has the events %v, want %v", got, want)
	}
}

// withFourLeased runs a test on a stream whose four events are leased, each in a block of its own.
func withFourLeased(t *testing.T, name string, run func(s *testStore, d []*rheo.Delivery)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := newStore(t, 1, rheo.GroupConfig{})
			s.must(s.EnsureStream(t.Context(), "s", rheo.StreamConfig{MaxEvents: 1}))
			for range 4 {
				s.fill(0, 1)
			}
			run(s, s.fetch(4))
		})
	})
}

func TestTrimSeesEarlierCallsOfItsCommit(t *testing.T) {
	planned := store.Retention{MaxEvents: 1}
	withFourLeased(t, "the group's first dead letter", func(s *testStore, d []*rheo.Delivery) {
		s.must(s.ack(d[1:]...))
		s.commitTogether(s.settling(store.Settlement{Outcome: store.Reject}, d[0]), s.trimming(3, planned))
		s.stores(1, 4)
	})
	withFourLeased(t, "a replay", func(s *testStore, d []*rheo.Delivery) {
		s.must(s.ack(d...))
		replay := func() error {
			_, err := s.replay(3)
			return err
		}
		s.commitTogether(replay, s.trimming(3, planned))
		s.stores(3, 4)
	})
	withFourLeased(t, "a seek", func(s *testStore, d []*rheo.Delivery) {
		s.must(s.ack(d...))
		s.commitTogether(func() error { return s.Seek(s.Context(), "s", "g", []int64{1}) }, s.trimming(3, planned))
		s.stores(2, 3, 4)
	})
	withFourLeased(t, "a new group", func(s *testStore, d []*rheo.Delivery) {
		s.must(s.ack(d...))
		s.commitTogether(func() error { return s.EnsureGroup(s.Context(), "s", "new", rheo.GroupConfig{}, []int64{1}) }, s.trimming(3, planned))
		s.stores(2, 3, 4)
	})
	withFourLeased(t, "a longer trim", func(s *testStore, d []*rheo.Delivery) {
		s.must(s.ack(d...))
		s.commitTogether(s.trimming(3, planned), s.trimming(1, planned))
		s.crash().stores(4)
	})
	withFourLeased(t, "the deletion of a group", func(s *testStore, _ []*rheo.Delivery) {
		s.trim(3)
		var deletions []func() error
		for _, group := range []string{"a", "b", "c", "d", "e", "f", "h", "i"} { // the store visits groups in any order
			s.createGroup(group, 1, rheo.GroupConfig{})
			deletions = append(deletions, func() error { return s.DeleteGroup(s.Context(), "s", group) })
		}
		s.commitTogether(append(deletions, s.trimming(3, store.Retention{}))...)
		s.stores(1, 2, 3, 4)
	})
}

func TestEraseSeesEarlierCallsOfItsCommit(t *testing.T) {
	withFourLeased(t, "a trim", func(s *testStore, _ []*rheo.Delivery) {
		s.commitTogether(s.trimming(2, store.Retention{}), s.erasing(2, 3))
		s.stores(1, 4)
	})
	withFourLeased(t, "an acknowledgement", func(s *testStore, d []*rheo.Delivery) {
		s.commitTogether(s.settling(store.Settlement{Outcome: store.Acknowledge}, d[1:]...), s.erasing(1, 1))
		s.frontier(4, 0)
	})
}

// A process has read two due events. Just before its commit, another call postpones one of them.
func TestScheduledEventChangesInTheSameCommit(t *testing.T) {
	for postponed, name := range []string{"first", "second"} {
		withFourLeased(t, name, func(s *testStore, _ []*rheo.Delivery) {
			due := s.clock.Now().Truncate(time.Microsecond)
			events := []rheo.ScheduledEvent{
				{Name: "first", Version: "v1", At: due, Event: rheo.Event{ID: "first", Timestamp: due, Payload: []byte("1")}},
				{Name: "second", Version: "v2", At: due, Event: rheo.Event{ID: "second", Timestamp: due, Payload: []byte("1")}},
			}
			request := store.ScheduleRequest{Stream: "s"}
			s.must(s.Schedule(s.Context(), request, events))
			later := events[postponed]
			later.Version, later.At = "v3", due.Add(time.Hour)
			appendDue := func() error {
				_, err := s.AppendScheduled(s.Context(), "s", events)
				return err
			}
			s.commitTogether(func() error { return s.Schedule(s.Context(), request, []rheo.ScheduledEvent{later}) }, appendDue)
			waiting, err := s.CountScheduled(s.Context(), "s")
			s.must(err)
			if log := s.readAll(); waiting != 1 || len(log) != 5 || log[4].ID == name {
				s.Errorf("%d events are scheduled, and the log is %+v", waiting, log)
			}
		})
	}
}

// A seek leaves the removal of orphaned rows to the next commit, in which a fetch has just moved retries into new rows.
func TestNewRowsAreNoOrphans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const retries = ledger.FewDelayed + 2
		s := newStore(t, 1, rheo.GroupConfig{})
		s.createGroup("moved", 1, rheo.GroupConfig{})
		s.fill(0, retries+1)
		s.must(settle(t.Context(), s, "g", store.Settlement{Outcome: store.Retry, Delay: time.Hour}, s.fetch(retries)...))
		seek := func() error { return s.Seek(t.Context(), "s", "moved", []int64{1}) }
		s.queueBehind(seek, func() error {
			_, err := s.tryFetch(1)
			return err
		})
		if s.CountKeys()["waiting"] == 0 {
			t.Error("no event waits in a row")
		}
		s.clock.Advance(2 * time.Hour)
		if n := len(s.fetch(2 * retries)); n != retries+1 {
			t.Errorf("%d events came, want %d", n, retries+1)
		}
	})
}
