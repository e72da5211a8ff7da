package storetest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Change is a write to a store that [PrepareChanges] has set up. It receives the deliveries that PrepareChanges
// returned.
type Change func(ctx context.Context, s rheo.Store, leased []*rheo.Delivery) error

const (
	changedStream = "changed"
	changedGroup  = "g"
)

// Changes returns one write of each kind, by name. Use them for fault injection: make each step of a call fail in
// turn, and check that the store is unchanged unless the error is [rheo.ErrAmbiguous].
func Changes() map[string]Change {
	return map[string]Change{
		"create stream": func(ctx context.Context, s rheo.Store, _ []*rheo.Delivery) error {
			return s.EnsureStream(ctx, "new", rheo.StreamConfig{Partitions: 2})
		},
		"create group": func(ctx context.Context, s rheo.Store, _ []*rheo.Delivery) error {
			return s.EnsureGroup(ctx, changedStream, "new", rheo.GroupConfig{}, []int64{0, 0})
		},
		"append": func(ctx context.Context, s rheo.Store, _ []*rheo.Delivery) error {
			// The second event is a duplicate.
			events := []rheo.Event{changedEvent(0, "new"), changedEvent(1, "1"), changedEvent(1, "new")}
			_, _, err := s.Append(ctx, store.AppendRequest{Stream: changedStream}, events)
			return err
		},
		"fetch": func(ctx context.Context, s rheo.Store, _ []*rheo.Delivery) error {
			_, _, err := s.Fetch(ctx, fetchChanged(9))
			return err
		},
		"renew": func(ctx context.Context, s rheo.Store, leased []*rheo.Delivery) error {
			r := store.RenewRequest{Stream: changedStream, Group: changedGroup, LeaseDuration: 2 * time.Hour}
			for _, d := range leased {
				r.Leases = append(r.Leases, d.Lease)
			}
			results, err := s.Renew(ctx, r)
			return errors.Join(append(results, err)...)
		},
		"settle":    settleChanged,
		"replay":    repairChanged(store.Replay),
		"redrive":   repairChanged(store.Redrive),
		"discard":   repairChanged(store.Discard),
		"retry now": repairChanged(store.RetryNow),
		"give up":   repairChanged(store.GiveUp),
		"seek": func(ctx context.Context, s rheo.Store, _ []*rheo.Delivery) error {
			return s.Seek(ctx, changedStream, changedGroup, []int64{0, 0})
		},
	}
}

func settleChanged(ctx context.Context, s rheo.Store, leased []*rheo.Delivery) error {
	r := store.SettleRequest{Stream: changedStream, Group: changedGroup}
	for i, outcome := range []store.Outcome{store.Acknowledge, store.Retry, store.Reject, store.Release} {
		r.Settlements = append(r.Settlements, store.Settlement{Lease: leased[i].Lease, Outcome: outcome, Reason: "no"})
	}
	results, err := s.Settle(ctx, r)
	return errors.Join(append(results, err)...)
}

func repairChanged(action store.RepairAction) Change {
	return func(ctx context.Context, s rheo.Store, _ []*rheo.Delivery) error {
		n, err := s.Repair(ctx, store.RepairRequest{Stream: changedStream, Group: changedGroup, Action: action})
		if err == nil && n == 0 {
			return fmt.Errorf("%s has changed no event", action)
		}
		return err
	}
}

func changedEvent(partition int, id string) rheo.Event {
	e := newEvent(id)
	e.Stream = changedStream
	e.Partition = partition
	e.Timestamp = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	return e
}

func fetchChanged(limit int, partitions ...int) store.FetchRequest {
	return store.FetchRequest{
		Stream: changedStream, Group: changedGroup, Consumer: "test", Partitions: partitions, Max: limit, LeaseDuration: time.Hour,
	}
}

// PrepareChanges fills an empty store with events in every state, ready for [Changes]. The store must use the given
// clock.
//
// In partition 0, the first event has crashed its process so often that the next fetch dead-letters it. In partition 1,
// one event is a dead letter, one is waiting for a retry, and the returned events are leased. Both partitions also have
// new events.
func PrepareChanges(t *testing.T, s rheo.Store, clock *Clock) (leased []*rheo.Delivery) {
	t.Helper()
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(s.EnsureStream(ctx, changedStream, rheo.StreamConfig{Partitions: 2}))
	must(s.EnsureGroup(ctx, changedStream, changedGroup, rheo.GroupConfig{Ordering: rheo.OrderingNone}, []int64{0, 0}))
	for p := range 2 {
		for sequence := range 8 {
			_, _, err := s.Append(ctx, store.AppendRequest{Stream: changedStream}, []rheo.Event{changedEvent(p, fmt.Sprint(sequence))})
			must(err)
		}
	}
	for lost := range 4 {
		r := fetchChanged(1, 0)
		r.Alone = lost >= 2
		_, _, err := s.Fetch(ctx, r)
		must(err)
		clock.Advance(2 * time.Hour)
	}
	leased, _, err := s.Fetch(ctx, fetchChanged(6, 1))
	must(err)
	_, err = s.Settle(ctx, store.SettleRequest{Stream: changedStream, Group: changedGroup, Settlements: []store.Settlement{
		{Lease: leased[0].Lease, Outcome: store.Reject, Reason: "no"},
		{Lease: leased[1].Lease, Outcome: store.Retry, Delay: time.Hour, Reason: "later"},
	}})
	must(err)
	return leased[2:]
}
