package mongostore_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// operation is a call of the store, with everything that the tests of faults need. Prepare creates the stream and its events. It
// returns the call, and a check of what must be true after it has succeeded.
type operation struct {
	name    string
	prepare func(t *testing.T, s *process, stream string) (run func(context.Context) error, check func())
}

func allOperations() []operation {
	return []operation{
		{"append", prepareAppend},
		{"append to several partitions", prepareAppendToSeveral},
		{"append with duplicates", prepareAppendWithDuplicates},
		{"append expecting", prepareAppendExpecting},
		{"fetch", prepareFetch},
		{"fetch from several partitions", prepareFetchFromSeveral},
		{"fetch of a suspect", prepareFetchAlone},
		{"fetch that parks", prepareParking},
		{"settle", prepareSettle},
		{"settle in several partitions", prepareSettleInSeveral},
		{"settle with many dead letters", prepareSettleMany},
		{"renew", prepareRenew},
		{"replay", prepareReplay},
		{"replay of dead letters", prepareRedrive},
		{"discard", prepareDiscard},
		{"retry now", prepareRetryNow},
		{"give up", prepareGiveUp},
		{"seek", prepareSeek},
	}
}

func prepareAppend(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.create(t, stream, 1, "g")
	s.append(t, stream, eventsFor(0, "a", "b")...)
	var stored []rheo.Event
	var duplicates int
	run = func(ctx context.Context) (err error) {
		stored, duplicates, err = s.tryAppend(ctx, stream, eventsFor(0, "c", "d", "e")...)
		return err
	}
	return run, func() {
		for i, e := range stored {
			if e.Sequence != int64(i+3) {
				t.Errorf("event %d has sequence %d", i, e.Sequence)
			}
		}
		if duplicates != 0 {
			t.Errorf("there are %d duplicates", duplicates)
		}
		s.expectLog(t, stream, 0, "a", "b", "c", "d", "e")
	}
}

func prepareAppendToSeveral(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.create(t, stream, 3, "g")
	batch := slices.Concat(eventsFor(0, "a", "b"), eventsFor(1, "c"), eventsFor(2, "d", "e"))
	run = func(ctx context.Context) error {
		stored, duplicates, err := s.tryAppend(ctx, stream, batch...)
		if duplicates != 0 {
			err = errors.Join(err, fmt.Errorf("there are %d duplicates", duplicates))
		}
		for _, e := range stored {
			if e.Sequence == 0 {
				err = errors.Join(err, fmt.Errorf("%s was not stored", e.ID))
			}
		}
		return err
	}
	return run, func() {
		s.expectLog(t, stream, 0, "a", "b")
		s.expectLog(t, stream, 1, "c")
		s.expectLog(t, stream, 2, "d", "e")
	}
}

func prepareAppendWithDuplicates(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.create(t, stream, 1, "g")
	s.append(t, stream, eventsFor(0, "a", "b")...)
	var stored []rheo.Event
	var duplicates int
	run = func(ctx context.Context) (err error) {
		stored, duplicates, err = s.tryAppend(ctx, stream, eventsFor(0, "c", "b", "d", "a")...)
		return err
	}
	return run, func() {
		for i, want := range []int64{3, 2, 4, 1} {
			if stored[i].Sequence != want {
				t.Errorf("event %d has sequence %d, want %d", i, stored[i].Sequence, want)
			}
		}
		if duplicates != 2 {
			t.Errorf("there are %d duplicates, want 2", duplicates)
		}
		s.expectLog(t, stream, 0, "a", "b", "c", "d")
	}
}

func prepareAppendExpecting(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.create(t, stream, 1, "g")
	s.append(t, stream, eventsFor(0, "a")...)
	run = func(ctx context.Context) error {
		_, _, err := s.Append(ctx, store.AppendRequest{Stream: stream, Expected: map[int]int64{0: 1}}, eventsFor(0, "b", "c"))
		return err
	}
	return run, func() { s.expectLog(t, stream, 0, "a", "b", "c") }
}

func prepareFetch(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.create(t, stream, 1, "g")
	s.append(t, stream, eventsFor(0, "a", "b", "c", "d", "e")...)
	return fetchSome(t, s, stream, 3, 5)
}

func prepareFetchFromSeveral(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.create(t, stream, 3, "g")
	s.append(t, stream, slices.Concat(eventsFor(0, "a", "b"), eventsFor(1, "c", "d"), eventsFor(2, "e", "f"))...)
	return fetchSome(t, s, stream, 5, 6)
}

// fetchSome fetches n events, and then checks that exactly the others are left.
func fetchSome(t *testing.T, s *process, stream string, n, all int) (run func(context.Context) error, check func()) {
	t.Helper()
	var deliveries []*rheo.Delivery
	run = func(ctx context.Context) (err error) {
		deliveries, err = s.tryFetch(ctx, stream, n)
		return err
	}
	return run, func() {
		if len(deliveries) != n {
			t.Errorf("there are %d deliveries, want %d", len(deliveries), n)
		}
		if err := s.tryAcknowledge(t.Context(), stream, deliveries...); err != nil {
			t.Error(err)
		}
		rest := s.fetch(t, stream)
		if len(rest) != all-n {
			t.Errorf("%d events are left, want %d", len(rest), all-n)
		}
		for _, d := range slices.Concat(deliveries, rest) {
			if d.Attempt != 1 || d.ID == "" {
				t.Errorf("event %q was delivered %d times", d.ID, d.Attempt)
			}
		}
		if err := s.tryAcknowledge(t.Context(), stream, rest...); err != nil {
			t.Error(err)
		}
		s.expectLag(t, stream, 0)
	}
}

// prepareFetchAlone lets the leases of three events end twice, so that they become suspects.
func prepareFetchAlone(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.create(t, stream, 2, "g")
	s.append(t, stream, slices.Concat(eventsFor(0, "a", "b"), eventsFor(1, "c"))...)
	for range 2 {
		if n := len(s.fetch(t, stream)); n != 3 {
			t.Fatalf("%d events were delivered, want 3", n)
		}
		s.clock.Advance(leaseDuration)
	}
	if n := len(s.fetch(t, stream)); n != 0 {
		t.Fatalf("%d suspects were delivered together", n)
	}
	var suspects []*rheo.Delivery
	run = func(ctx context.Context) (err error) {
		suspects, err = s.tryFetchAlone(ctx, stream)
		return err
	}
	return run, func() {
		if len(suspects) != 1 || !suspects[0].Lease.Alone || suspects[0].Attempt != 1 {
			t.Errorf("the suspects are %+v", suspects)
		}
		if n := s.groupInfo(t, stream).InFlight; n != 1 {
			t.Errorf("%d events are in flight, want 1", n)
		}
		if err := s.tryAcknowledge(t.Context(), stream, suspects...); err != nil {
			t.Error(err)
		}
		s.expectWorks(t, stream)
	}
}

func prepareSettle(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.create(t, stream, 1, "g")
	s.append(t, stream, eventsFor(0, "a", "b", "c", "d")...)
	d := s.fetch(t, stream)
	run = func(ctx context.Context) error {
		return s.trySettle(ctx, stream,
			store.Settlement{Lease: d[0].Lease, Outcome: store.Acknowledge},
			store.Settlement{Lease: d[1].Lease, Outcome: store.Retry, Reason: "again"},
			store.Settlement{Lease: d[2].Lease, Outcome: store.Reject, Reason: "no"},
			store.Settlement{Lease: d[3].Lease, Outcome: store.Release},
		)
	}
	return run, func() {
		rest := s.fetch(t, stream)
		if len(rest) != 2 || rest[0].ID != "b" || rest[0].Attempt != 2 || rest[1].ID != "d" || rest[1].Attempt != 1 {
			t.Errorf("the events that are left are %v", rest)
		}
		s.expectDeadLetters(t, stream, "c")
		if err := s.tryAcknowledge(t.Context(), stream, rest...); err != nil {
			t.Error(err)
		}
		s.expectLag(t, stream, 0)
	}
}

func prepareSettleInSeveral(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.create(t, stream, 3, "g")
	s.append(t, stream, slices.Concat(eventsFor(0, "a"), eventsFor(1, "b"), eventsFor(2, "c"))...)
	deliveries := s.fetch(t, stream)
	run = func(ctx context.Context) error { return s.tryAcknowledge(ctx, stream, deliveries...) }
	return run, func() { s.expectLag(t, stream, 0) }
}

// prepareSettleMany rejects more events than the document of a ledger has dead letters.
func prepareSettleMany(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	const n = 600
	s.create(t, stream, 1, "g")
	ids := make([]string, n)
	for i := range ids {
		ids[i] = fmt.Sprintf("e%03d", i)
	}
	s.append(t, stream, eventsFor(0, ids...)...)
	var settlements []store.Settlement
	for i, d := range s.fetch(t, stream) {
		settlements = append(settlements, store.Settlement{Lease: d.Lease, Outcome: store.Reject, Reason: fmt.Sprint("reason ", i)})
	}
	run = func(ctx context.Context) error { return s.trySettle(ctx, stream, settlements...) }
	return run, func() {
		s.expectDeadLetters(t, stream, ids...)
		s.expectLag(t, stream, 0)
	}
}

func prepareRenew(t *testing.T, s *process, stream string) (run func(context.Context) error, check func()) {
	t.Helper()
	s.create(t, stream, 2, "g")
	s.append(t, stream, slices.Concat(eventsFor(0, "a"), eventsFor(1, "b"))...)
	deliveries := s.fetch(t, stream)
	run = func(ctx context.Context) error { return s.tryRenew(ctx, stream, deliveries...) }
	return run, func() {
		if err := s.tryAcknowledge(t.Context(), stream, deliveries...); err != nil {
			t.Error(err)
		}
		s.expectLag(t, stream, 0)
	}
}
