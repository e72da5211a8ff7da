package mongostore_test

import (
	"context"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/rheo-go/rheo/store"
)

// finishAll creates a stream whose group has finished all events and rejected "b".
func (s *process) finishAll(t *testing.T, stream string) {
	t.Helper()
	s.create(t, stream, 2, "g")
	s.append(t, stream, slices.Concat(eventsFor(0, "a", "b", "c"), eventsFor(1, "d"))...)
	var settlements []store.Settlement
	for _, d := range s.fetch(t, stream) {
		outcome := store.Acknowledge
		if d.ID == "b" {
			outcome = store.Reject
		}
		settlements = append(settlements, store.Settlement{Lease: d.Lease, Outcome: outcome, Reason: "no"})
	}
	if err := s.trySettle(t.Context(), stream, settlements...); err != nil {
		t.Fatal(err)
	}
}

// expectDeliveredAgain checks that exactly these events are delivered, as if for the first time.
func (s *process) expectDeliveredAgain(t *testing.T, stream string, want ...string) {
	t.Helper()
	deliveries := s.fetch(t, stream)
	var got []string
	for _, d := range deliveries {
		got = append(got, d.ID)
		if d.Attempt != 1 {
			t.Errorf("%q has attempt %d", d.ID, d.Attempt)
		}
	}
	slices.Sort(got)
	expectIDs(t, "delivered again", got, want)
	if err := s.tryAcknowledge(t.Context(), stream, deliveries...); err != nil {
		t.Error(err)
	}
	s.expectLag(t, stream, 0)
}

// tryRepair repairs events, and checks their number.
func (s *process) tryRepair(ctx context.Context, stream string, action store.RepairAction, want int64, ranges map[int][]store.Range) error {
	n, err := s.Repair(ctx, store.RepairRequest{Stream: stream, Group: "g", Action: action, Ranges: ranges})
	if err == nil && n != want {
		err = fmt.Errorf("%s has changed %d events, want %d", action, n, want)
	}
	return err
}

// rangeFrom returns all events from a sequence on.
func rangeFrom(sequence int64) []store.Range {
	return []store.Range{{From: sequence, To: math.MaxInt64}}
}
