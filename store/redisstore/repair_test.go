package redisstore_test

import (
	"slices"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// A replay of more events than one run of the script reopens needs several runs.
func TestLargeReplay(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const events = 7000
	var odd []store.Range
	for sequence := int64(1); sequence <= events; sequence += 2 {
		odd = append(odd, store.Range{From: sequence, To: sequence})
	}
	for name, c := range map[string]struct {
		ranges []store.Range
		reject bool // whether the events are dead letters, and the replay selects only these
	}{
		"everything":               {ranges: []store.Range{{From: 1, To: events}}},
		"from the middle":          {ranges: []store.Range{{From: 3001, To: events}}},
		"in the middle":            {ranges: []store.Range{{From: 500, To: 6500}}},
		"every second event":       {ranges: odd},
		"dead letters":             {ranges: []store.Range{{From: 1, To: 100}, {From: 200, To: 6500}}, reject: true},
		"every second dead letter": {ranges: odd, reject: true},
		"the middle and the end":   {ranges: []store.Range{{From: 10, To: 20}, {From: 100, To: 4200}, {From: 6000, To: events + 100}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSubject(t, redisstore.Options{})
			s.createStream(t, "orders", 1, "g")
			s.appendEvents(t, newEvents(events)...)
			finish, action := acknowledge, store.Replay
			if c.reject {
				finish.Outcome, action = store.Reject, store.Redrive
			}
			if err := joinErrors(s.Settle(t.Context(), settleRequest(finish, s.fetchEvents(t, "g", events)...))); err != nil {
				t.Fatal(err)
			}
			var want []int64
			for _, r := range c.ranges {
				want = append(want, sequencesBetween(r.From, min(r.To, events))...)
			}
			n, err := s.Repair(t.Context(), store.RepairRequest{
				Stream: "orders", Group: "g", Action: action, Ranges: map[int][]store.Range{0: c.ranges},
			})
			if err != nil || n != int64(len(want)) {
				t.Fatalf("%d events, %v; want %d", n, err, len(want))
			}
			var deliveries []*rheo.Delivery
			for more := true; more; { // one script takes only a page of the events that wait
				page := s.fetchEvents(t, "g", store.MaxBatch)
				deliveries, more = append(deliveries, page...), len(page) > 0
			}
			if got := slices.Sorted(slices.Values(sequencesOf(deliveries))); !slices.Equal(got, want) { // waiting and new events take turns
				t.Fatalf("got %d events, want %d", len(got), len(want))
			}
			for _, d := range deliveries {
				if d.Attempt != 1 {
					t.Fatalf("sequence %d has attempt %d", d.Sequence, d.Attempt)
				}
			}
			left := int64(0)
			if c.reject {
				left = int64(events - len(want))
			}
			if info, err := s.orders.Group("g").Info(t.Context()); err != nil || info.DeadLetters != left {
				t.Errorf("%d dead letters, want %d; %v", info.DeadLetters, left, err)
			}
		})
	}
}

// A group that was moved to a position after the last event skips the events up to there, also after a replay.
func TestReplayBeforeAFuturePosition(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{})
	s.createStream(t, "orders", 1, "g")
	s.appendEvents(t, newEvents(10)...)
	ctx := t.Context()
	if err := s.Seek(ctx, "orders", "g", []int64{12}); err != nil {
		t.Fatal(err)
	}
	replay := store.RepairRequest{
		Stream: "orders", Group: "g", Action: store.Replay, Ranges: map[int][]store.Range{0: {{From: 8, To: 10}}},
	}
	if n, err := s.Repair(ctx, replay); err != nil || n != 3 {
		t.Errorf("replayed %d events, %v", n, err)
	}
	s.appendEvents(t, newEvents(4)...)
	if info, err := s.orders.Group("g").Info(ctx); err != nil || info.Unfinished != 5 || info.Retrying != 3 {
		t.Errorf("%+v, %v", info, err)
	}
	if got, want := sequencesOf(s.fetchEvents(t, "g", 100)), []int64{8, 9, 10, 13, 14}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
