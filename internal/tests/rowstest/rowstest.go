// Package rowstest checks something that the conformance suite cannot see: the rows in which a store keeps waiting
// events.
package rowstest

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Events is how many events [Stream.Park] delays: enough to leave the ledger.
const Events = 100

// Stream is a single-partition stream in which every event has its own key.
type Stream struct {
	*rheo.Stream
	t     *testing.T
	store rheo.Store
}

// NewStream creates a stream and appends its events.
func NewStream(t *testing.T, s rheo.Store, name string) *Stream {
	t.Helper()
	stream, err := rheo.New(s, nil).EnsureStream(t.Context(), name, &rheo.StreamConfig{Partitions: 1})
	failOnError(t, err)
	events := make([]rheo.Event, Events+1)
	for i := range events {
		events[i] = rheo.Event{Key: strconv.Itoa(i), Type: "test", Payload: []byte("1")}
	}
	_, err = stream.Append(t.Context(), events...)
	failOnError(t, err)
	return &Stream{stream, t, s}
}

// Park creates a group in which all events but the last have failed and are delayed for an hour. Fetching the last
// event moves each of the others into a row.
func (s *Stream) Park(group string) {
	s.t.Helper()
	_, err := s.EnsureGroup(s.t.Context(), group, &rheo.GroupConfig{Ordering: rheo.OrderingNone})
	failOnError(s.t, err)
	s.settleEvents(group, Events, store.Settlement{Outcome: store.Retry, Delay: time.Hour, Reason: "later"})
	s.settleEvents(group, 1, store.Settlement{Outcome: store.Acknowledge})
}

func (s *Stream) settleEvents(group string, n int, how store.Settlement) {
	s.t.Helper()
	var settlements []store.Settlement
	for _, d := range s.fetchEvents(group, n) {
		how.Lease = d.Lease
		settlements = append(settlements, how)
	}
	results, err := s.store.Settle(s.t.Context(), store.SettleRequest{Stream: s.Name(), Group: group, Settlements: settlements})
	failOnError(s.t, errors.Join(append(results, err)...))
}

func (s *Stream) fetchEvents(group string, want int) []*rheo.Delivery {
	s.t.Helper()
	deliveries, _, err := s.store.Fetch(s.t.Context(), store.FetchRequest{Stream: s.Name(), Group: group, Consumer: "test", Max: Events, LeaseDuration: time.Hour})
	if err != nil || len(deliveries) != want {
		s.t.Fatalf("the group %q has got %d events, want %d: %v", group, len(deliveries), want, err)
	}
	return deliveries
}

// Run checks that an initially empty store keeps exactly the rows that it needs, as reported by count.
func Run(t *testing.T, st rheo.Store, count func() int64) {
	t.Helper()
	ctx := t.Context()
	expect := func(when string, err error, want int64) {
		t.Helper()
		if got := count(); err != nil || got != want {
			t.Fatalf("%s: there are %d rows, want %d: %v", when, got, want, err)
		}
	}
	s := NewStream(t, st, "rows")
	for _, group := range []string{"stays", "seeks", "goes"} {
		s.Park(group)
	}
	expect("at first", nil, 3*Events)
	expect("after a seek", st.Seek(ctx, s.Name(), "seeks", []int64{Events}), 2*Events)
	expect("after the deletion of a group", st.DeleteGroup(ctx, s.Name(), "goes"), Events)
	_, err := st.Erase(ctx, store.EraseRequest{Stream: s.Name(), Ranges: map[int][]store.Range{0: {{From: 1, To: 1}}}})
	expect("after an erasure", err, Events-1)
	for range 2 { // the second call looks for unneeded retained copies
		_, err = st.Trim(ctx, store.TrimRequest{Stream: s.Name(), Through: []int64{Events / 2}, Limit: Events})
		expect("after a trim", err, Events-1)
	}
	_, err = st.Repair(ctx, store.RepairRequest{Stream: s.Name(), Group: "stays", Action: store.RetryNow})
	failOnError(t, err)
	s.fetchEvents("stays", Events-1)
	expect("with all events in flight", nil, 0)
	NewStream(t, st, "other").Park("goes")
	expect("after the deletion of a stream", st.DeleteStream(ctx, "other"), 0)
}

func failOnError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
