package redisstore_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// An older version leaves the mark of a held event when it fetches the event and releases it with a delay that the handler has asked for.
func TestStaleMarkEndsNoDelay(t *testing.T) {
	t.Parallel()
	for _, events := range []int{3, 100} { // so many are parked
		for _, markedIn := range []time.Duration{-time.Minute, time.Minute, 2 * time.Hour} {
			clock := newTestClock()
			s := newSubject(t, redisstore.Options{Clock: clock})
			s.createKeyed(t, rheo.GroupConfig{})
			s.appendKeyed(t, events, oneKey("a"))
			asked := store.Settlement{Outcome: store.Release, Delay: time.Hour}
			if err := joinErrors(s.Settle(t.Context(), settleRequest(asked, s.fetchPast(t, events)...))); err != nil {
				t.Fatal(err)
			}
			expectSequences(t, "events that are due", s.fetchPast(t, events))
			mark := func(due time.Duration) string {
				return "0 held " + strconv.FormatInt(clock.Now().Add(due).UnixMilli(), 10)
			}
			if err := s.redis.HSet(t.Context(), s.prefix+":{orders:0}:strikes:g", 1, mark(markedIn), 2, mark(time.Hour)).Err(); err != nil {
				t.Fatal(err)
			}
			for _, keys := range [][]string{{"a"}, nil} {
				if _, err := s.Repair(t.Context(), store.RepairRequest{Stream: "orders", Group: "g", Action: store.Wake, Keys: keys}); err != nil {
					t.Fatal(err)
				}
			}
			expectSequences(t, "events whose mark has their due time", s.fetchPast(t, events), 2)
		}
	}
}

// Each key has a parked event, and a backlog behind it.
func TestBacklogOfManyWaitingKeysIsPassedInFewFetches(t *testing.T) {
	t.Parallel()
	const keys, events = 200, 3000
	s := newSubject(t, redisstore.Options{})
	s.createKeyed(t, rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.appendKeyed(t, events, func(i int) string { return strconv.Itoa(i % keys) })
	s.appendKeyed(t, 1, oneKey("healthy"))
	s.retry(t, time.Hour, s.fetchPast(t, keys)...)
	for range 5 {
		if deliveries := s.fetchEvents(t, "g", 100); len(deliveries) > 0 {
			expectSequences(t, "events behind the backlog", deliveries, events+1)
			return
		}
	}
	t.Error("five fetches have not passed the backlog")
}
