package cutoff

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// This file lists the calls for RunFaults. Unlike the calls for Run, they don't have to be safe to repeat.

var eventCalls = []call{
	{name: "append", run: appendIDs(1, nil, "a", "b")},
	{name: "append to several partitions", run: appendIDs(partitions, nil, "a", "b", "c")},
	{name: "append with duplicates", run: appendIDs(1, nil, "a", "new-1", "b", "new-0")},
	{name: "append at an expected sequence", run: appendIDs(1, map[int]int64{0: smallLog}, "a", "b")},
	{name: "fetch", run: fetchWith(store.FetchRequest{Partitions: []int{0}, Max: 1})},
	{name: "fetch from several partitions", run: fetchWith(store.FetchRequest{})},
	{name: "fetch with a filter", run: fetchWith(store.FetchRequest{Where: []store.Predicate{{Field: "id", Op: "=", Values: []any{"1-new-1"}}}})},
	{name: "fetch a suspect", prepare: loseLeases(2), run: fetchWith(store.FetchRequest{Alone: true, Max: 1})},
	{name: "fetch a poison message", prepare: loseLeases(4), run: fetchWith(store.FetchRequest{})},
	{name: "fetch that parks", prepare: failMany, run: fetchWith(store.FetchRequest{})},
	{name: "settle", run: settleWith(store.Acknowledge, store.Retry, store.Reject, store.Release)},
	// More dead letters than MongoDB keeps in the partition's progress document.
	{name: "reject many", prepare: holdMore(600), run: settleWith(store.Reject)},
	{name: "renew", run: renewHeld},
	{name: "seek", run: seekInStore},
	{name: "replay", run: countRepaired(store.Replay)},
	{name: "redrive", run: countRepaired(store.Redrive)},
	{name: "discard", run: countRepaired(store.Discard)},
	{name: "retry now", run: countRepaired(store.RetryNow)},
	{name: "give up", run: countRepaired(store.GiveUp)},
}

var adminCalls = []call{
	{name: "create a stream", beginsEmpty: true, run: createStream},
	{name: "change a stream", run: changeStream},
	{name: "create a group", run: createGroup},
	{name: "change a group", run: changeGroup},
	{name: "keep a group alive", prepare: passDays, run: keepAlive, describe: describeIdle},
	{name: "trim", run: trimInStore},
	{name: "erase", run: eraseInStore},
	{name: "delete a group", run: deleteGroup},
	{name: "delete a stream", run: deleteStream},
}

// smallLog is the length of each partition when hasFewWaiting is set.
const smallLog = 11

type runner = func(ctx context.Context, s *setup, by process) error

// appendIDs returns a call that appends the IDs round-robin to partitions 0 to spread-1.
func appendIDs(spread int, expected map[int]int64, ids ...string) runner {
	return func(ctx context.Context, s *setup, by process) error {
		var events []rheo.Event
		for i, id := range ids {
			key := person
			if id == "new-1" { // a duplicate needs the content of its original
				key = "bob"
			}
			events = append(events, s.newEvent(i%spread, id, "new", key))
		}
		stored, duplicates, err := by.store.Append(ctx, store.AppendRequest{Stream: s.name, Expected: expected}, events)
		for i := range stored {
			s.results = append(s.results, fmt.Sprintf("appended %s at %d, with %d duplicates", stored[i].ID, stored[i].Sequence, duplicates))
		}
		return err
	}
}

func (s *setup) newFetch(r store.FetchRequest) store.FetchRequest {
	r.Stream = s.name
	r.Group = groupName
	r.Max = cmp.Or(r.Max, store.MaxBatch)
	r.LeaseDuration = time.Minute
	return r
}

// fetchWith returns a call that fetches, and checks that a successful fetch reports every dead letter that it created,
// even if it then failed in another partition.
func fetchWith(request store.FetchRequest) runner {
	return func(ctx context.Context, s *setup, by process) error {
		deadBefore := s.countDead()
		deliveries, report, err := by.store.Fetch(ctx, s.newFetch(request))
		// After a brief fault, a fetch may succeed in one partition without knowing what it did in the other.
		o := s.config.Cutter.outage.Load()
		mustReport := err == nil && (o == nil || !o.fault.isBrief())
		if dead := s.countDead() - deadBefore; mustReport && dead != len(report.Dead) {
			s.t.Errorf("the fetch made %d dead letters, but reported %v", dead, report.Dead)
		}
		s.fetched = deliveries
		for _, d := range deliveries {
			s.results = append(s.results, fmt.Sprintf("fetched %s in attempt %d, alone: %t", d.ID, d.Attempt, d.Lease.Alone))
		}
		slices.Sort(s.results)
		return err
	}
}

func (s *setup) countDead() int {
	letters, err := s.other.store.DeadLetters(s.t.Context(), s.name, groupName, nil, store.MaxBatch)
	s.must(err)
	return len(letters)
}

// loseLeases lets the lease of partition 0's last event expire n times. Two expiries make the event a suspected poison
// message, and after four the next fetch dead-letters it.
func loseLeases(n int) func(*setup) {
	return func(s *setup) {
		s.must(s.other.store.Seek(s.t.Context(), s.name, groupName, []int64{smallLog - 1, smallLog - 1}))
		for lost := range n {
			deliveries, _, err := s.other.store.Fetch(s.t.Context(), s.newFetch(store.FetchRequest{Partitions: []int{0}, Alone: lost >= 2}))
			if err != nil || len(deliveries) != 1 {
				s.t.Fatalf("after %d lost leases, the fetch returned %d events: %v", lost, len(deliveries), err)
			}
			s.config.Clock.advance(2 * time.Minute)
		}
	}
}

func holdMore(n int) func(*setup) {
	return func(s *setup) {
		events := make([]rheo.Event, n)
		for i := range events {
			events[i] = s.newEvent(0, fmt.Sprint("more-", i), "held", fmt.Sprint("customer-", i))
		}
		s.appendEvents(s.other, events...)
		s.held = s.fetchAll(s.caller)
	}
}

// failMany leaves so many retries waiting that the next fetch moves them to separate rows.
func failMany(s *setup) {
	holdMore(manyWaiting)(s)
	s.must(s.settleAll(s.t.Context(), s.caller, s.held, store.Retry))
	s.appendEvents(s.other, s.newEvent(0, "behind", "new", person))
}

func settleWith(outcomes ...store.Outcome) runner {
	return func(ctx context.Context, s *setup, by process) error {
		return s.settleAll(ctx, by, s.held, outcomes...)
	}
}

// settleAll cycles through the outcomes. Unlike settle, it returns an error if a lease is stale.
func (s *setup) settleAll(ctx context.Context, by process, deliveries []*rheo.Delivery, outcomes ...store.Outcome) error {
	request := store.SettleRequest{Stream: s.name, Group: groupName}
	for i, d := range deliveries {
		request.Settlements = append(request.Settlements, newSettlement(d, outcomes[i%len(outcomes)]))
	}
	return joinResults(by.store.Settle(ctx, request))
}

func renewHeld(ctx context.Context, s *setup, by process) error {
	request := store.RenewRequest{Stream: s.name, Group: groupName, LeaseDuration: 2 * time.Hour}
	for _, d := range s.held {
		request.Leases = append(request.Leases, d.Lease)
	}
	return joinResults(by.store.Renew(ctx, request))
}

func joinResults(results []error, err error) error { return errors.Join(append(results, err)...) }

func seekInStore(ctx context.Context, s *setup, by process) error {
	return by.store.Seek(ctx, s.name, groupName, []int64{1, 2})
}

func countRepaired(action store.RepairAction) runner {
	return func(ctx context.Context, s *setup, by process) error {
		n, err := by.store.Repair(ctx, store.RepairRequest{Stream: s.name, Group: groupName, Action: action})
		s.results = append(s.results, fmt.Sprintf("repaired %d events", n))
		return err
	}
}

func passDays(s *setup) { s.config.Clock.advance(48 * time.Hour) }

func keepAlive(ctx context.Context, s *setup, by process) error {
	return by.store.KeepAlive(ctx, []store.GroupName{{Stream: s.name, Group: groupName}})
}

func describeIdle(s *setup) []string {
	groups, err := s.other.store.Groups(s.t.Context(), s.name)
	s.must(err)
	return []string{fmt.Sprint("idle for ", groups[0].Idle)}
}

func trimInStore(ctx context.Context, s *setup, by process) error {
	_, err := by.store.Trim(ctx, store.TrimRequest{Stream: s.name, Through: []int64{4, 6}, Limit: store.MaxBatch})
	return err
}

func eraseInStore(ctx context.Context, s *setup, by process) error {
	_, err := by.store.Erase(ctx, store.EraseRequest{Stream: s.name, Ranges: map[int][]store.Range{0: {{From: 1, To: 6}}, 1: {{From: 3, To: 3}}}})
	return err
}
