package redisstore_test

import (
	"fmt"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// newTwoPartitions returns a store with three events in each of the given partitions.
func newTwoPartitions(t *testing.T, filled ...int) *subject {
	t.Helper()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 2)
	for _, p := range filled {
		if _, err := s.orders.AppendTo(t.Context(), p, newEvents(3)...); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// The retention changes after the store has read it, just before the script that removes events.
func TestRetentionChangesDuringATrim(t *testing.T) {
	t.Parallel()
	for partition := range 2 {
		s := newTwoPartitions(t, partition)
		setMaxEvents := func(n int64) {
			if _, err := s.client.EnsureStream(t.Context(), "orders", &rheo.StreamConfig{MaxEvents: n}); err != nil {
				t.Error(err)
			}
		}
		setMaxEvents(1)
		s.do(t, "hincrby", s.key("meta"), "fence", 5) // as if changes had been interrupted after partition 0
		client := newClient(t, testservers.Redis(t).URL())
		hasReadEnds := false // which is the first script of a trim
		client.AddHook(afterScript(func() error {
			hasReadEnds = true
			return nil
		}))
		client.AddHook(beforeScript(func() {
			if hasReadEnds {
				setMaxEvents(2)
			}
		}))
		trimmer := openSubject(t, client, redisstore.Options{Prefix: s.prefix})
		r := store.TrimRequest{Stream: "orders", Through: []int64{2, 2}, Limit: 10, Retention: store.Retention{MaxEvents: 1}}
		if n, err := trimmer.Trim(t.Context(), r); n != 0 || err != nil {
			t.Errorf("the old retention has removed %d events from partition %d, %v", n, partition, err)
		}
		if n, err := s.orders.Trim(t.Context()); n != 1 || err != nil {
			t.Errorf("the new retention has removed %d events from partition %d, %v", n, partition, err)
		}
	}
}

// Each partition has a Redis consumer group that the store learns of only from the script's reply.
func TestUnknownGroupInEachPartition(t *testing.T) {
	t.Parallel()
	s := newTwoPartitions(t, 0, 1)
	for p := range 2 {
		s.do(t, "xgroup", "create", fmt.Sprintf("%s:{orders:%d}:log", s.prefix, p), fmt.Sprint("unknown ", p), "0")
	}
	r := store.EraseRequest{Stream: "orders", Ranges: map[int][]store.Range{0: {{From: 3, To: 3}}, 1: {{From: 3, To: 3}}}}
	if n, err := s.Erase(t.Context(), r); n != 2 || err != nil {
		t.Errorf("erased %d events, %v", n, err)
	}
}

// An error message can quote the event, and no call shows the message of an erased event.
func TestEraseRemovesLastErrors(t *testing.T) {
	t.Parallel()
	s, leased := newLeased(t, 5)
	s.retry(t, 0, leased...)
	if _, err := s.Erase(t.Context(), eraseRequest(2, 4)); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(s.do(t, "hgetall", s.key("why:g"))); got != "map[1:later 5:later]" {
		t.Errorf("Redis has the last errors %s", got)
	}
}

// A destroyed Redis consumer group resumes at the committed offset that was saved last. Each repair must save one that
// lies before the events that it leaves pending.
func TestDestroyedConsumerGroupAfterARepair(t *testing.T) {
	t.Parallel()
	for name, repair := range map[string]func(*testing.T, *subject){
		"replay": func(t *testing.T, s *subject) {
			t.Helper()
			s.expectRepair(t, store.Replay, 1, store.Range{From: 2, To: 2})
		},
		"give up": func(t *testing.T, s *subject) {
			t.Helper()
			s.expectRepair(t, store.GiveUpInFlight, 1, store.Range{From: 2, To: 2})
		},
		"replay and trim": func(t *testing.T, s *subject) {
			t.Helper()
			s.expectRepair(t, store.Replay, 3, store.Range{From: 1, To: 3})
			s.trim(t, 2)
		},
		"trim and seek": func(t *testing.T, s *subject) {
			t.Helper()
			s.trim(t, 2)
			if err := s.Seek(t.Context(), "orders", "g", []int64{0}); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _ := newLeased(t, 3)
			repair(t, s)
			s.do(t, "xgroup", "destroy", s.key("log"), "g")
			expectSequences(t, "afterwards", s.fetchDue(t), 1, 2, 3)
		})
	}
}

// Once a finished event has been trimmed, no erasure could find what it has left behind.
func TestFinishedEventsLeaveNoFailures(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createKeyed(t, rheo.GroupConfig{MaxAttempts: 2})
	s.appendEvents(t, newEvents(4)...)
	s.retry(t, 0, s.fetchDue(t)...)
	r := settleRequest(store.Settlement{Outcome: store.Retry, Reason: "again"}, s.fetchDue(t)...)
	r.Settlements[0].Outcome = store.Acknowledge
	r.Settlements[1].Outcome = store.Reject
	r.Settlements[3].Outcome = store.Reject
	s.expectRepair(t, store.GiveUpInFlight, 1, store.Range{From: 3, To: 3})
	if err := joinErrors(s.Settle(t.Context(), r)); err != nil {
		t.Fatal(err)
	}
	if n := s.do(t, "exists", s.key("why:g"), s.key("strikes:g")); n != int64(0) {
		t.Error("Redis still has last errors or strikes")
	}
}
