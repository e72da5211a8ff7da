package redisstore_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/redisstore"
)

// afterScript is a hook that runs when a script has succeeded. If it returns an error, the reply is lost.
type afterScript func() error

func (afterScript) DialHook(next redis.DialHook) redis.DialHook { return next }

func (afterScript) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (f afterScript) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, c redis.Cmder) error {
		if err := next(ctx, c); err != nil || !strings.HasPrefix(c.Name(), "eval") {
			return err
		}
		return f()
	}
}

// openHooked returns another process of the subject, which calls f after each script.
func (s *subject) openHooked(t *testing.T, clock *testClock, f afterScript) *subject {
	t.Helper()
	client := newClient(t, testservers.Redis(t).URL())
	client.AddHook(f)
	return openSubject(t, client, redisstore.Options{Prefix: s.prefix, Clock: clock})
}

// countPending returns the length of the pending list, and how many events each Redis consumer has. Both are empty without a Redis group.
func (s *subject) countPending(t *testing.T) redis.XPending {
	t.Helper()
	pending, err := s.redis.XPending(t.Context(), s.key("log"), "g").Result()
	if redis.HasErrorPrefix(err, "NOGROUP") {
		return redis.XPending{}
	} else if err != nil {
		t.Error(err)
		return redis.XPending{}
	}
	return *pending
}

// manyWaiting is more events than two scripts may free.
const manyWaiting = 4100

func newManyWaiting(t *testing.T, clock *testClock) *subject {
	t.Helper()
	s := newSubject(t, redisstore.Options{Clock: clock})
	s.createKeyed(t, rheo.GroupConfig{})
	s.appendKeyed(t, manyWaiting, oneKey("a"))
	s.failAll(t)
	return s
}

func TestLongPendingListGoesInSteps(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for name, c := range map[string]struct {
		change func(context.Context, *subject) error
		left   int
	}{
		"seek back": {func(ctx context.Context, s *subject) error { return s.Seek(ctx, "orders", "g", []int64{100}) }, manyWaiting - 100},
		"seek forward": {func(ctx context.Context, s *subject) error {
			return s.Seek(ctx, "orders", "g", []int64{manyWaiting - 1})
		}, 1},
		"delete": {func(ctx context.Context, s *subject) error { return s.DeleteGroup(ctx, "orders", "g") }, manyWaiting},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			clock := newTestClock()
			s := newManyWaiting(t, clock)
			before := int64(manyWaiting)
			err := c.change(t.Context(), s.openHooked(t, clock, func() error {
				after := s.countPending(t).Count
				if before-after > 2000 {
					t.Errorf("one script has freed %d pending events", before-after)
				}
				before = after
				return nil
			}))
			if err != nil || before != 0 {
				t.Fatalf("%d events are pending, %v", before, err)
			}
			s = openSubject(t, s.redis, redisstore.Options{Prefix: s.prefix, Clock: clock})
			s.createKeyed(t, rheo.GroupConfig{})
			s.expectAllInOrder(t, "afterwards", c.left)
		})
	}
}

// TestInterruptedSeek loses the reply of the second step, which has made the last events new again.
func TestInterruptedSeek(t *testing.T) {
	t.Parallel()
	const position = 100
	clock := newTestClock()
	s := newManyWaiting(t, clock)
	err := s.openHooked(t, clock, func() error {
		if s.countPending(t).Count < manyWaiting-position {
			return io.ErrUnexpectedEOF
		}
		return nil
	}).Seek(t.Context(), "orders", "g", []int64{position})
	if !errors.Is(err, rheo.ErrAmbiguous) {
		t.Fatalf("the seek has returned %v", err)
	}
	expectSequences(t, "while the seek may go on", s.fetchPast(t, 10))
	clock.advance(2 * time.Hour)
	var got []int64
	for deliveries := s.fetchPast(t, 1000); len(deliveries) > 0; deliveries = s.fetchPast(t, 1000) {
		got = append(got, sequencesOf(deliveries)...)
	}
	slices.Sort(got)
	if !slices.Equal(got, sequencesBetween(position+1, manyWaiting)) {
		t.Errorf("%d events have come, want each of the %d after the position", len(got), manyWaiting-position)
	}
}

// TestOrderedPartitionLeavesEventsParked fetches while the first of many events is not due.
func TestOrderedPartitionLeavesEventsParked(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newManyWaiting(t, newTestClock())
	s.setOrdering(t, rheo.OrderingPartition)
	for range 3 {
		expectSequences(t, "before the first is due", s.fetchPast(t, 10))
	}
	if n := s.countPending(t).Consumers["\x00waiting"]; n > 1000 {
		t.Errorf("%d events are no longer parked", n)
	}
}

// TestOrderingChangesBeforeParking has many retries that no fetch has seen. The change must not read their keys, and later events wait all the same.
func TestOrderingChangesBeforeParking(t *testing.T) {
	t.Parallel()
	const n = 1100
	s := newSubject(t, redisstore.Options{Clock: newTestClock()})
	s.createKeyed(t, rheo.GroupConfig{})
	s.appendKeyed(t, n, strconv.Itoa)
	s.retry(t, time.Hour, s.fetchPast(t, n)...)
	s.setOrdering(t, rheo.OrderingKey)
	if keys := s.do(t, "hlen", s.key("keys:g")); keys != int64(0) {
		t.Errorf("the script has read %d keys", keys)
	}
	s.appendKeyed(t, 3, func(i int) string { return []string{"0", strconv.Itoa(n - 1), "healthy"}[i] })
	expectSequences(t, "after the change", s.fetchPast(t, 10), n+3)
}

// TestOrderingChangesWhileEventsAreBehind has a retry after events that wait for another key.
func TestOrderingChangesWhileEventsAreBehind(t *testing.T) {
	t.Parallel()
	s := newSubject(t, redisstore.Options{Clock: newTestClock()})
	s.createKeyed(t, rheo.GroupConfig{MaxPerKey: 1})
	s.appendKeyed(t, 2, oneKey("a"))
	s.appendKeyed(t, 1, oneKey("b"))
	s.retry(t, time.Hour, s.fetchPast(t, 10)[1])
	s.setOrdering(t, rheo.OrderingKey)
	s.appendKeyed(t, 1, oneKey("b"))
	expectSequences(t, "behind the retry", s.fetchPast(t, 10))
}

func (s *subject) setOrdering(t *testing.T, ordering rheo.Ordering) {
	t.Helper()
	if err := s.orders.Group("g").SetOrdering(t.Context(), ordering); err != nil {
		t.Fatal(err)
	}
}

// TestParkingKeepsUp fails large fetches. Redis 8 walks past all events that are not parked yet, so their number must not grow.
func TestParkingKeepsUp(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	const fetch = 2000
	s := newSubject(t, redisstore.Options{Clock: newTestClock()})
	s.createKeyed(t, rheo.GroupConfig{})
	s.appendKeyed(t, 3*fetch, oneKey("a"))
	for deliveries := s.fetchPast(t, fetch); len(deliveries) > 0; deliveries = s.fetchPast(t, fetch) {
		s.retry(t, time.Hour, deliveries...)
		pending := s.countPending(t)
		if n := pending.Count - pending.Consumers["\x00behind *"]; n > fetch {
			t.Fatalf("%d events wait and are not parked", n)
		}
	}
}
