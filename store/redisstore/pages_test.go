package redisstore_test

import (
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// A script works on a limited number of events or ranges at a time. These tests exceed each limit by one.
const (
	page       = 1000 // PAGE in prelude.lua
	scanStep   = 5000 // MAX_SCANNED in end_waits.lua
	repairStep = 2000 // the ranges in a call of repair.go, and MAX_CHANGED in replay.lua
)

// newLeased returns a store with n events, all of them leased by the group "g".
func newLeased(t *testing.T, n int) (*subject, []*rheo.Delivery) {
	t.Helper()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1, "g")
	s.appendEvents(t, newEvents(n)...)
	deliveries := s.fetchEvents(t, "g", n)
	return s, deliveries
}

// expectRepair repairs ranges of partition 0, and checks how many events that has changed.
func (s *subject) expectRepair(t *testing.T, action store.RepairAction, want int, ranges ...store.Range) {
	t.Helper()
	r := store.RepairRequest{Stream: "orders", Group: "g", Action: action, Ranges: map[int][]store.Range{0: ranges}}
	if n, err := s.Repair(t.Context(), r); err != nil || n != int64(want) {
		t.Fatalf("%s has changed %d events, %v; want %d", action, n, err, want)
	}
}

// fetchDue fetches until nothing is due, and sorts the deliveries by sequence.
func (s *subject) fetchDue(t *testing.T) (due []*rheo.Delivery) {
	t.Helper()
	for more := s.fetchPast(t, store.MaxBatch); len(more) > 0; more = s.fetchPast(t, store.MaxBatch) {
		due = append(due, more...)
	}
	slices.SortFunc(due, func(a, b *rheo.Delivery) int { return int(a.Sequence - b.Sequence) })
	return due
}

// listDead returns the sequences of the dead letters.
func (s *subject) listDead(t *testing.T) (sequences []int64) {
	t.Helper()
	for letter, err := range s.orders.Group("g").DeadLetters(t.Context(), rheo.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		sequences = append(sequences, letter.Sequence)
	}
	return sequences
}

func TestTrimOfMoreThanAPage(t *testing.T) {
	t.Parallel()
	s, leased := newLeased(t, page+2)
	s.acknowledge(t, leased...)
	if n := s.trim(t, page+1); n != page+1 {
		t.Errorf("removed %d events", n)
	}
	s.checkLength(t, "after the trim", 1)
}

func TestSettleOfMoreThanAPage(t *testing.T) {
	t.Parallel()
	s, leased := newLeased(t, page+1)
	s.retry(t, 0, leased...)
	expectSequences(t, "retries", s.fetchDue(t), sequencesOf(leased)...)
}

func TestGiveUpOfMoreThanAStep(t *testing.T) {
	t.Parallel()
	s, leased := newLeased(t, scanStep+1)
	s.retry(t, time.Hour, leased...)
	s.expectRepair(t, store.GiveUp, scanStep+1, store.Range{From: 1, To: scanStep + 1})
	if n := s.do(t, "hlen", s.key("why:g")); n != int64(0) {
		t.Errorf("Redis still has the last errors of %v events", n)
	}
}

func TestReplayOfMoreThanAStep(t *testing.T) {
	t.Parallel()
	s, leased := newLeased(t, repairStep+1)
	s.expectRepair(t, store.Replay, repairStep+1, store.Range{From: 1, To: repairStep + 1})
	expectSequences(t, "replayed events", s.fetchDue(t), sequencesOf(leased)...)
}

func TestRepairsOfMoreRangesThanAStep(t *testing.T) {
	t.Parallel()
	var odd []store.Range
	for i := range int64(repairStep + 1) {
		odd = append(odd, store.Range{From: 2*i + 1, To: 2*i + 1})
	}
	s, leased := newLeased(t, 2*len(odd))
	s.retry(t, time.Hour, leased...)
	s.expectRepair(t, store.GiveUp, len(odd), odd...)
	s.expectRepair(t, store.Redrive, len(odd), odd...)
	s.expectRepair(t, store.GiveUp, len(leased), store.Range{From: 1, To: int64(len(leased))})
	s.expectRepair(t, store.Discard, len(odd), odd...)
}

// The first step of the seek makes the last thousand events new again, and its reply is lost. Each event must then be
// either a dead letter or delivered, and the old leases of the new events must be stale.
func TestInterruptedSeekAmongDeadLetters(t *testing.T) {
	t.Parallel()
	const events, inFlight = 3100, 10 // the step ends at event 2100, which is a dead letter
	clock := newTestClock()
	s := newSubject(t, redisstore.Options{Clock: clock})
	s.createStream(t, "orders", 1, "g")
	s.appendEvents(t, newEvents(events)...)
	failed := s.fetchEvents(t, "g", events-inFlight)
	old := s.fetchEvents(t, "g", inFlight)
	r := settleRequest(store.Settlement{Outcome: store.Retry}, failed...)
	for i := 2; i < len(failed); i += 3 {
		r.Settlements[i].Outcome = store.Reject
	}
	if err := joinErrors(s.Settle(t.Context(), r)); err != nil {
		t.Fatal(err)
	}
	err := s.openHooked(t, clock, func() error {
		if s.do(t, "hexists", s.key("g:g"), "seeks_until") == int64(1) {
			return io.ErrUnexpectedEOF
		}
		return nil
	}).Seek(t.Context(), "orders", "g", []int64{0})
	if !errors.Is(err, rheo.ErrAmbiguous) {
		t.Fatalf("the seek has returned %v", err)
	}
	clock.advance(leaseDuration / 2) // fetches resume, and the old leases would still last
	got := sequencesOf(s.fetchDue(t))
	s.checkAllStale(t, "after the step", old...)
	got = append(got, s.listDead(t)...)
	slices.Sort(got)
	if !slices.Equal(got, sequencesBetween(1, events)) {
		t.Errorf("%d events have come or are dead letters, want each of %d once", len(got), events)
	}
}

// Events 1 and 3 are dead letters, so the group resumes after event 1. It gets event 3 again only if that is untrimmed.
func TestDestroyedConsumerGroupAmongDeadLetters(t *testing.T) {
	t.Parallel()
	const events = page + 3
	for trimmed, dead := range map[int64][]int64{0: {1}, events - 1: {1, 3}} {
		s, leased := newLeased(t, events)
		reject := settleRequest(store.Settlement{Outcome: store.Reject}, leased[0], leased[2])
		if err := joinErrors(s.Settle(t.Context(), reject)); err != nil {
			t.Fatal(err)
		}
		s.trim(t, trimmed)
		s.do(t, "xgroup", "destroy", s.key("log"), "g")
		s.appendEvents(t, rheo.Event{}) // so that the next fetch needs the Redis group
		want := slices.DeleteFunc(sequencesBetween(1, events+1), func(sequence int64) bool { return slices.Contains(dead, sequence) })
		if got := sequencesOf(s.fetchDue(t)); !slices.Equal(got, want) {
			t.Errorf("after a trim through %d, %d events have come, want %d", trimmed, len(got), len(want))
		}
		if got := s.listDead(t); !slices.Equal(got, dead) {
			t.Errorf("after a trim through %d, the dead letters are %v, want %v", trimmed, got, dead)
		}
	}
}
