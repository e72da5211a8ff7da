package filestore_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/storetest"
)

// testStore is a store with a stream "s" and a group "g". Most of its methods fail the test if a call fails.
type testStore struct {
	*testing.T
	*filestore.Store
	stream *rheo.Stream
	clock  *storetest.Clock
}

func openStore(t *testing.T, dir string, clock *storetest.Clock) *testStore {
	t.Helper()
	s := &testStore{T: t, Store: filestore.New(dir, &filestore.Options{Clock: clock}), clock: clock}
	s.stream = rheo.New(s.Store, nil).Stream("s")
	s.must(s.Open(t.Context()))
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func newStore(t *testing.T, partitions int, config rheo.GroupConfig) *testStore {
	t.Helper()
	s := openStore(t, t.TempDir(), storetest.NewClock())
	s.must(s.EnsureStream(t.Context(), "s", rheo.StreamConfig{Partitions: partitions}))
	s.createGroup("g", partitions, config)
	return s
}

// createGroup creates a group that reads the stream from the beginning.
func (s *testStore) createGroup(name string, partitions int, config rheo.GroupConfig) {
	s.Helper()
	config.Ordering = cmp.Or(config.Ordering, rheo.OrderingNone)
	s.must(s.EnsureGroup(s.Context(), "s", name, config, make([]int64, partitions)))
}

// crash opens the directory again, as after the end of the process.
func (s *testStore) crash() *testStore {
	s.Helper()
	s.Abandon()
	return openStore(s.T, s.Dir(), s.clock)
}

func (s *testStore) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *testStore) fails(err, kind error) {
	s.Helper()
	if !errors.Is(err, kind) {
		s.Fatalf("the error is %v, want %q", err, kind)
	}
}

// appendEvents appends events to the stream "s", each to its partition. It fills in the fields that every event has.
func appendEvents(ctx context.Context, s rheo.Store, events ...rheo.Event) (stored []rheo.Event, duplicates int, err error) {
	for i := range events {
		events[i].Stream = "s"
		events[i].Timestamp = time.UnixMicro(1_800_000_000_000_000).UTC()
		if events[i].Payload == nil {
			events[i].Payload = []byte("null")
		}
	}
	return s.Append(ctx, store.AppendRequest{Stream: "s"}, events)
}

// settle ends leases in the same way. It returns an error if one of them is no longer valid.
func settle(ctx context.Context, s rheo.Store, group string, how store.Settlement, deliveries ...*rheo.Delivery) error {
	r := store.SettleRequest{Stream: "s", Group: group, Settlements: make([]store.Settlement, 0, len(deliveries))}
	for _, d := range deliveries {
		how.Lease = d.Lease
		r.Settlements = append(r.Settlements, how)
	}
	results, err := s.Settle(ctx, r)
	return errors.Join(append(results, err)...)
}

// fill appends n events to the partition. Their IDs are "PARTITION-SEQUENCE".
func (s *testStore) fill(partition, n int) {
	s.Helper()
	last := s.last(partition)
	events := make([]rheo.Event, n)
	for i := range events {
		events[i] = rheo.Event{ID: fmt.Sprintf("%d-%d", partition, last+int64(i)+1), Payload: []byte(`{"n":1}`)}
	}
	_, err := s.stream.AppendTo(s.Context(), partition, events...)
	s.must(err)
}

// last returns the sequence of the partition's last event.
func (s *testStore) last(partition int) int64 {
	s.Helper()
	info, err := s.stream.Info(s.Context())
	s.must(err)
	return info.Last[partition]
}

// tryFetch fetches up to n events of the group "g".
func (s *testStore) tryFetch(n int) ([]*rheo.Delivery, error) {
	deliveries, _, err := s.Fetch(s.Context(), newFetch(n))
	return deliveries, err
}

func newFetch(n int) store.FetchRequest {
	return store.FetchRequest{Stream: "s", Group: "g", Consumer: "test", Max: n, LeaseDuration: time.Minute}
}

func (s *testStore) fetch(n int) []*rheo.Delivery {
	s.Helper()
	deliveries, err := s.tryFetch(n)
	s.must(err)
	return deliveries
}

// takes fetches n and expects events "SEQUENCE/ATTEMPT" of partition 0.
func (s *testStore) takes(n int, want ...string) []*rheo.Delivery {
	s.Helper()
	deliveries := s.fetch(n)
	s.came(deliveries, want...)
	return deliveries
}

// takesAlone fetches a suspect. It expects events as takes does.
func (s *testStore) takesAlone(want ...string) []*rheo.Delivery {
	s.Helper()
	r := newFetch(1)
	r.Alone = true
	deliveries, _, err := s.Fetch(s.Context(), r)
	s.must(err)
	s.came(deliveries, want...)
	return deliveries
}

func (s *testStore) came(deliveries []*rheo.Delivery, want ...string) {
	s.Helper()
	var got []string
	for _, d := range deliveries {
		got = append(got, fmt.Sprintf("%d/%d", d.Sequence, d.Attempt))
	}
	if !slices.Equal(got, want) {
		s.Fatalf("fetched %v, want %v", got, want)
	}
}

// ack acknowledges events of the group "g".
func (s *testStore) ack(deliveries ...*rheo.Delivery) error {
	return settle(s.Context(), s, "g", store.Settlement{Outcome: store.Acknowledge}, deliveries...)
}

func (s *testStore) renew(duration time.Duration, deliveries ...*rheo.Delivery) error {
	return s.renewIn(s.Context(), duration, deliveries...)
}

func (s *testStore) renewIn(ctx context.Context, duration time.Duration, deliveries ...*rheo.Delivery) error {
	r := store.RenewRequest{Stream: "s", Group: "g", LeaseDuration: duration}
	for _, d := range deliveries {
		r.Leases = append(r.Leases, d.Lease)
	}
	results, err := s.Renew(ctx, r)
	return errors.Join(append(results, err)...)
}

// replay delivers the events of partition 0 from a sequence on again.
func (s *testStore) replay(from int64) (int64, error) {
	ranges := map[int][]store.Range{0: {{From: from, To: 1 << 40}}}
	return s.Repair(s.Context(), store.RepairRequest{Stream: "s", Group: "g", Action: store.Replay, Ranges: ranges})
}

// frontier expects the group's frontier in partition 0, and its number of dead letters.
func (s *testStore) frontier(want, deadLetters int64) {
	s.Helper()
	info, err := s.stream.Group("g").Info(s.Context())
	s.must(err)
	if info.Partitions[0].Frontier != want || info.DeadLetters != deadLetters {
		s.Fatalf("the frontier is %d with %d dead letters, want %d with %d", info.Partitions[0].Frontier, info.DeadLetters, want, deadLetters)
	}
}

// has expects that the partition has n events, as fill makes them.
func (s *testStore) has(partition int, n int64) {
	s.Helper()
	if got := s.last(partition); got != n {
		s.Fatalf("the last sequence is %d, want %d", got, n)
	}
	events, err := s.Read(s.Context(), store.ReadRequest{Stream: "s", Partition: partition, Limit: int(n) + 1})
	s.must(err)
	for i, e := range events {
		if id := fmt.Sprintf("%d-%d", partition, i+1); e.ID != id || e.Sequence != int64(i+1) {
			s.Fatalf("event %d is %q at sequence %d", i+1, e.ID, e.Sequence)
		}
	}
	if len(events) != int(n) {
		s.Fatalf("%d events were read, want %d", len(events), n)
	}
}
