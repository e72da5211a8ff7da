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

func prepareReplay(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.finishAll(t, stream)
	run = func(ctx context.Context) error {
		return s.tryRepair(ctx, stream, store.Replay, 2, map[int][]store.Range{0: rangeFrom(2), 1: rangeFrom(2)})
	}
	return run, func() {
		s.expectDeadLetters(t, stream)
		s.expectDeliveredAgain(t, stream, "b", "c")
	}
}

func prepareRedrive(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.finishAll(t, stream)
	run = func(ctx context.Context) error {
		return s.tryRepair(ctx, stream, store.Redrive, 1, map[int][]store.Range{0: {{From: 1, To: 3}}, 1: rangeFrom(1)})
	}
	return run, func() {
		s.expectDeadLetters(t, stream)
		s.expectDeliveredAgain(t, stream, "b")
	}
}

func prepareDiscard(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.finishAll(t, stream)
	run = func(ctx context.Context) error { return s.tryRepair(ctx, stream, store.Discard, 1, nil) }
	return run, func() {
		s.expectDeadLetters(t, stream)
		s.expectLag(t, stream, 0)
	}
}

// failAll creates a stream whose group waits for the next attempt of "a", "b" and "c".
func (s *process) failAll(t *testing.T, stream string) {
	t.Helper()
	s.create(t, stream, 2, "g")
	s.append(t, stream, slices.Concat(eventsFor(0, "a", "b"), eventsFor(1, "c"))...)
	var settlements []store.Settlement
	for _, d := range s.fetch(t, stream) {
		settlements = append(settlements, store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: 5 * leaseDuration, Reason: "no"})
	}
	if err := s.trySettle(t.Context(), stream, settlements...); err != nil {
		t.Fatal(err)
	}
}

func prepareRetryNow(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.failAll(t, stream)
	run = func(ctx context.Context) error { return s.tryRepair(ctx, stream, store.RetryNow, 3, nil) }
	return run, func() {
		deliveries := s.fetch(t, stream)
		if len(deliveries) != 3 || deliveries[0].Attempt != 2 || deliveries[0].LastError != "no" {
			t.Errorf("the deliveries are %+v", deliveries)
		}
	}
}

func prepareGiveUp(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.failAll(t, stream)
	run = func(ctx context.Context) error {
		return s.tryRepair(ctx, stream, store.GiveUp, 2, map[int][]store.Range{0: rangeFrom(2), 1: rangeFrom(1)})
	}
	return run, func() {
		s.expectDeadLetters(t, stream, "b", "c")
		if n := s.groupInfo(t, stream).Unfinished; n != 1 {
			t.Errorf("%d events are unfinished, want 1", n)
		}
	}
}

func prepareSeek(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.finishAll(t, stream)
	run = func(ctx context.Context) error { return s.Seek(ctx, stream, "g", []int64{0, 0}) }
	return run, func() {
		s.expectDeadLetters(t, stream)
		s.expectDeliveredAgain(t, stream, "a", "b", "c", "d")
	}
}
