package storetest

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// Some guarantees apply to every call, such as honoring its context and reporting a missing stream or group. This file
// lists all the calls, so that a single case can check such a guarantee for each of them.

// A call is one API operation with valid arguments, so it succeeds if the stream and the group exist.
type call struct {
	name  string // starts with "Store." if the call bypasses the client
	needs scope
	do    func(ctx context.Context, s rheo.Store, stream, group string) error
}

// scope is what must exist for a call to succeed.
type scope int

const (
	nothing scope = iota
	aStream
	aGroup
)

func (c *call) usesClient() bool { return !strings.HasPrefix(c.name, "Store.") }

func allCalls() []call {
	return slices.Concat(clientCalls(), clientGroupCalls(), storeCalls(), storeGroupCalls())
}

func groupIn(s rheo.Store, stream, group string) *rheo.Group {
	return newClient(s).Stream(stream).Group(group)
}

func clientCalls() []call {
	return []call{
		{"EnsureStream", nothing, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			_, err := newClient(s).EnsureStream(ctx, stream, nil)
			return err
		}},
		{"Streams", nothing, func(ctx context.Context, s rheo.Store, _, _ string) error {
			_, err := newClient(s).Streams(ctx)
			return err
		}},
		{"Stream.Info", aStream, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			_, err := newClient(s).Stream(stream).Info(ctx)
			return err
		}},
		{"PartitionOf", aStream, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			_, err := newClient(s).Stream(stream).PartitionOf(ctx, "key")
			return err
		}},
		{"Append", aStream, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			_, err := newClient(s).Stream(stream).Append(ctx, newEvent("from-a-call"))
			return err
		}},
		{"AppendTo", aStream, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			_, err := newClient(s).Stream(stream).AppendTo(ctx, 0, newEvent("from-a-call"))
			return err
		}},
		{"Query", aStream, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			_, err := rheo.Collect(newClient(s).Stream(stream).Query(ctx, rheo.Filter{}, nil))
			return err
		}},
		{"EnsureGroup", aStream, func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, err := newClient(s).Stream(stream).EnsureGroup(ctx, group, nil)
			return err
		}},
		{"Groups", aStream, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			_, err := newClient(s).Stream(stream).Groups(ctx)
			return err
		}},
		{"Trim", aStream, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			_, err := newClient(s).Stream(stream).Trim(ctx)
			return err
		}},
		{"Erase", aStream, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			_, err := newClient(s).Stream(stream).Erase(ctx, rheo.Filter{IDs: []string{"unknown"}})
			return err
		}},
	}
}

func clientGroupCalls() []call {
	return []call{
		{"Group.Info", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, err := groupIn(s, stream, group).Info(ctx)
			return err
		}},
		{"Replay", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, err := groupIn(s, stream, group).Replay(ctx, sequencesFrom(1))
			return err
		}},
		{"Resume", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			return groupIn(s, stream, group).Resume(ctx)
		}},
		{"Seek", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			return groupIn(s, stream, group).Seek(ctx, rheo.Beginning)
		}},
		{"DeadLetters", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, err := rheo.Collect(groupIn(s, stream, group).DeadLetters(ctx, rheo.Filter{}))
			return err
		}},
		{"Redrive", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, err := groupIn(s, stream, group).Redrive(ctx, rheo.DeadLetter{Event: rheo.Event{Sequence: 1}})
			return err
		}},
		{"Discard", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, err := groupIn(s, stream, group).Discard(ctx, rheo.DeadLetter{Event: rheo.Event{Sequence: 1}})
			return err
		}},
		{"Pending", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, err := rheo.Collect(groupIn(s, stream, group).Pending(ctx))
			return err
		}},
		{"RetryNow", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, err := groupIn(s, stream, group).RetryNow(ctx)
			return err
		}},
		{"GiveUp", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, err := groupIn(s, stream, group).GiveUp(ctx, rheo.PendingEvent{Event: rheo.Event{Sequence: 1}})
			return err
		}},
	}
}

func storeCalls() []call {
	return []call{
		{"Store.EnsureStream", nothing, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			return s.EnsureStream(ctx, stream, rheo.StreamConfig{})
		}},
		{"Store.Streams", nothing, func(ctx context.Context, s rheo.Store, _, _ string) error {
			_, err := s.Streams(ctx)
			return err
		}},
		{"Store.Append", aStream, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			e := newEvent("from-a-call")
			e.Stream = stream
			e.Timestamp = time.Unix(1, 0).UTC()
			_, _, err := s.Append(ctx, store.AppendRequest{Stream: stream}, []rheo.Event{e})
			return err
		}},
		{"Store.Read", aStream, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			_, err := s.Read(ctx, store.ReadRequest{Stream: stream, Limit: 10})
			return err
		}},
		{"Store.Query", aStream, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			_, _, err := s.Query(ctx, store.QueryRequest{Stream: stream, Limit: 10})
			return err
		}},
		{"Store.EnsureGroup", aStream, func(ctx context.Context, s rheo.Store, stream, group string) error {
			return s.EnsureGroup(ctx, stream, group, rheo.GroupConfig{}, []int64{0})
		}},
		{"Store.Trim", aStream, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			_, err := s.Trim(ctx, store.TrimRequest{Stream: stream, Through: []int64{0}, Limit: 10})
			return err
		}},
		{"Store.Erase", aStream, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			_, err := s.Erase(ctx, store.EraseRequest{Stream: stream, Ranges: map[int][]store.Range{0: {{From: 99, To: 99}}}})
			return err
		}},
		{"Store.KeepAlive", nothing, func(ctx context.Context, s rheo.Store, stream, group string) error {
			return s.KeepAlive(ctx, []store.GroupName{{Stream: stream, Group: group}})
		}},
		{"Store.Groups", aStream, func(ctx context.Context, s rheo.Store, stream, _ string) error {
			_, err := s.Groups(ctx, stream)
			return err
		}},
	}
}

func storeGroupCalls() []call {
	settle := func(outcome store.Outcome) func(context.Context, rheo.Store, string, string) error {
		return func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, err := s.Settle(ctx, store.SettleRequest{
				Stream: stream, Group: group, Settlements: []store.Settlement{{Lease: inventedLease(), Outcome: outcome}},
			})
			return err
		}
	}
	repair := func(action store.RepairAction) func(context.Context, rheo.Store, string, string) error {
		return func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, err := s.Repair(ctx, store.RepairRequest{
				Stream: stream, Group: group, Action: action, Ranges: map[int][]store.Range{0: {{From: 1, To: 1}}},
			})
			return err
		}
	}
	return []call{
		{"Store.Fetch", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, _, err := s.Fetch(ctx, store.FetchRequest{Stream: stream, Group: group, Consumer: "consumer", Max: 10, LeaseDuration: leaseDuration})
			return err
		}},
		{"Store.Renew", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, err := s.Renew(ctx, store.RenewRequest{Stream: stream, Group: group, Leases: []store.Lease{inventedLease()}, LeaseDuration: leaseDuration})
			return err
		}},
		{"Store.Settle with Acknowledge", aGroup, settle(store.Acknowledge)},
		{"Store.Settle with Retry", aGroup, settle(store.Retry)},
		{"Store.Settle with Reject", aGroup, settle(store.Reject)},
		{"Store.Settle with Release", aGroup, settle(store.Release)},
		{"Store.Pending", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, err := s.Pending(ctx, store.PendingRequest{Stream: stream, Group: group, Limit: 10})
			return err
		}},
		{"Store.Repair with Replay", aGroup, repair(store.Replay)},
		{"Store.Repair with Redrive", aGroup, repair(store.Redrive)},
		{"Store.Repair with Discard", aGroup, repair(store.Discard)},
		{"Store.Repair with RetryNow", aGroup, repair(store.RetryNow)},
		{"Store.Repair with GiveUp", aGroup, repair(store.GiveUp)},
		{"Store.Seek", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			return s.Seek(ctx, stream, group, []int64{0})
		}},
		{"Store.DeadLetters", aGroup, func(ctx context.Context, s rheo.Store, stream, group string) error {
			_, err := s.DeadLetters(ctx, stream, group, nil, 10)
			return err
		}},
	}
}

func inventedLease() store.Lease {
	return store.Lease{ID: "invented", Receipt: "invented", Sequence: 1}
}
