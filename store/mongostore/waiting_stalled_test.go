package mongostore_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/mongostore"
)

// Waiting rows change in three steps (waiting.go). No event may be lost if other processes act between those steps.

const manyRetries = ledger.FewDelayed + 2

// tryFetchFrom fetches from one partition.
func (s *process) tryFetchFrom(ctx context.Context, stream string, partition int) ([]*rheo.Delivery, error) {
	deliveries, _, err := s.Fetch(ctx, store.FetchRequest{
		Stream: stream, Group: "g", Consumer: "c", Partitions: []int{partition}, Max: 1000, LeaseDuration: leaseDuration,
	})
	return deliveries, err
}

// failMany delays so many new events by an hour that the next fetch moves them to rows. It appends one more event for
// that fetch. All IDs start with prefix.
func (s *process) failMany(t *testing.T, stream string, partition int, prefix string) {
	t.Helper()
	var events []rheo.Event
	for i := range manyRetries {
		e := eventsFor(partition, fmt.Sprint(prefix, i))[0]
		e.Key = e.ID
		events = append(events, e)
	}
	s.append(t, stream, events...)
	deliveries, err := s.tryFetchFrom(t.Context(), stream, partition)
	noError(t, err)
	var retries []store.Settlement
	for _, d := range deliveries {
		retries = append(retries, store.Settlement{Lease: d.Lease, Outcome: store.Retry, Delay: time.Hour, Reason: "down"})
	}
	noError(t, s.trySettle(t.Context(), stream, retries...))
	s.append(t, stream, eventsFor(partition, prefix+"next")...)
}

// parkAndDie makes the fetch that moves events to rows, in a process that dies right after it has swapped the ledger.
func (s *process) parkAndDie(t *testing.T, stream string, partition int) {
	t.Helper()
	ctx, kill := context.WithCancel(t.Context())
	defer kill()
	var hasInserted, hasSwapped atomic.Bool
	s.proxy.setFate(func(command string) fate {
		if hasSwapped.Load() {
			kill()
			return loseRequest
		}
		hasSwapped.Store(hasInserted.Load())
		hasInserted.Store(command == "insert")
		return pass
	})
	defer s.proxy.setFate(nil)
	_, err := s.tryFetchFrom(ctx, stream, partition)
	expectError(t, err, rheo.ErrAmbiguous, "")
}

// expectAllAgain checks that n events are delivered when all leases and delays are over. It uses a new store, which has
// no cached events.
func (s *process) expectAllAgain(t *testing.T, stream string, n int) {
	t.Helper()
	s.clock.Advance(2 * time.Hour)
	if got := len(s.newStore(t).consumeAll(t, stream, "g")); got != n {
		t.Errorf("%d events come again, want %d", got, n)
	}
}

func TestCleanupSparesRowsOfAStalledFetch(t *testing.T) {
	t.Parallel()
	forEachStall(t, func(t *testing.T, s *stall) {
		t.Helper()
		s.other.create(t, s.stream, 1, "g")
		s.other.failMany(t, s.stream, 0, "a")
		s.run(t, func() error {
			_, err := s.slow.tryFetchFrom(t.Context(), s.stream, 0)
			return err
		}, func() error {
			_, err := s.other.Trim(t.Context(), store.TrimRequest{Stream: s.stream, Through: []int64{0}, Limit: 1}) // only cleans up
			return err
		})
		s.other.expectAllAgain(t, s.stream, manyRetries+1)
	})
}

// The event that the trim removes moves from its row to the ledger.
func TestTrimKeepsEventThatLeavesItsRow(t *testing.T) {
	t.Parallel()
	forEachStall(t, func(t *testing.T, s *stall) {
		t.Helper()
		s.other.create(t, s.stream, 1, "g")
		s.other.failMany(t, s.stream, 0, "a")
		s.other.fetch(t, s.stream)
		s.other.clock.Advance(2 * time.Hour)
		s.run(t, func() error { return s.slow.tryTrimFirst(t.Context(), s.stream, 1) }, func() error {
			_, err := s.other.tryFetchFrom(t.Context(), s.stream, 0)
			return err
		})
		expectIDs(t, "first event", s.other.newStore(t).readIDs(t, s.stream)[:1], []string{"a0"})
	})
}

// The slow process must not clear the list of changes that a later writer has left in the ledger.
func TestStalledFetchSparesRowsOfAKilledOne(t *testing.T) {
	t.Parallel()
	forEachStall(t, func(t *testing.T, s *stall) {
		t.Helper()
		s.other.create(t, s.stream, 1, "g")
		s.other.failMany(t, s.stream, 0, "a")
		s.run(t, func() error {
			_, err := s.slow.tryFetchFrom(t.Context(), s.stream, 0)
			return err
		}, func() error {
			s.other.failMany(t, s.stream, 0, "b")
			s.other.parkAndDie(t, s.stream, 0)
			return nil
		})
		s.other.expectAllAgain(t, s.stream, 2*(manyRetries+1))
	})
}

func TestTrimKeepsRowsOfKilledFetches(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{WithoutChangeStream: true})
	s.create(t, "s", 2, "g")
	s.failMany(t, "s", 0, "a")
	s.failMany(t, "s", 1, "b")
	noError(t, s.tryTrimFirst(t.Context(), "s", 1)) // the first trim after a new group rewrites the ledgers, and would finish their rows
	s.parkAndDie(t, "s", 0)
	s.parkAndDie(t, "s", 1)
	_, err := s.Trim(t.Context(), store.TrimRequest{Stream: "s", Through: []int64{manyRetries, manyRetries}, Limit: 1000})
	noError(t, err)
	s.expectAllAgain(t, "s", 2*(manyRetries+1))
}
