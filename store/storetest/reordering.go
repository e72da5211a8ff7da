package storetest

import (
	"fmt"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases change a group's ordering while it has events in flight and waiting. The group must keep its progress,
// and apply the new ordering from the next fetch on.

func reorderingCases() []testCase {
	return addNeed(reorderer, []testCase{
		{name: "a new ordering keeps the progress and waits for what is in flight", run: reorderingKeepsProgress},
		{name: "a partition goes on when its ordering is removed", run: reorderingFreesPartition},
		{name: "events that wait behind a key follow a new ordering", run: reorderingFreesKeys},
		{name: "an ordering replaces the limit per key and keeps the other settings", run: reorderingKeepsSettings},
		{name: "a new group keeps each key's order until somebody chooses an ordering", needs: []ability{recordsChanges}, run: defaultOrderingYields},
		{name: "a stored group without an ordering stays unordered", needs: []ability{recordsChanges}, run: storedGroupStaysUnordered},
		{name: "StrictOrder ends with the ordering", run: strictOrderFollowsOrdering},
	})
}

func (s *subject) setOrdering(group string, ordering rheo.Ordering) {
	s.Helper()
	s.noError(s.stream.Group(group).SetOrdering(s.Context(), ordering))
}

// fetchFrom fetches until nothing is due, and checks the sequences and the ordering that the store reports.
func (s *subject) fetchFrom(from rheo.Store, group string, ordering rheo.Ordering, sequences ...int64) (all []*rheo.Delivery) {
	s.Helper()
	for {
		deliveries, report, err := s.tryFetchReport(from, group, store.FetchRequest{Max: 100})
		s.noError(err)
		if len(deliveries) > 0 {
			equal(s, "ordering in the report", report.Ordering, string(ordering))
		} else if report.Skipped == 0 {
			equalList(s, fmt.Sprint("sequences by the ordering ", ordering), sequencesOf(all), sequences)
			return all
		}
		all = append(all, deliveries...)
	}
}

func reorderingKeepsProgress(s *subject) {
	s.createStream(1, "g")
	consumer, _ := s.otherProcess()
	s.appendKeys("abac")
	first := s.fetchFrom(consumer, "g", rheo.OrderingNone, 1, 2, 3, 4)
	s.noError(s.trySettle(consumer, store.Settlement{Outcome: store.Retry, Delay: time.Second}, first[0]))
	s.noError(s.tryAck(consumer, first[2:]...))
	s.appendKeys("abcd")

	s.setOrdering("g", rheo.OrderingKey)
	free := s.fetchFrom(consumer, "g", rheo.OrderingKey, 7, 8)
	s.noError(s.tryAck(consumer, first[1], free[0]))
	s.noError(s.tryAck(consumer, s.fetchFrom(consumer, "g", rheo.OrderingKey, 6)...))
	s.appendKeys("e")

	s.setOrdering("g", rheo.OrderingPartition)
	s.clock.Advance(2 * time.Second)
	s.fetchFrom(consumer, "g", rheo.OrderingPartition)
	s.noError(s.tryAck(consumer, free[1]))
	s.noError(s.tryAck(consumer, s.fetchFrom(consumer, "g", rheo.OrderingPartition, 1, 5, 9)...))
	s.checkFinished("g")
}

// The consumer settles an event after the change, but before it has learned of the change.
func reorderingFreesPartition(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingPartition})
	consumer, _ := s.otherProcess()
	s.appendKeys("ab")
	first := s.fetchFrom(consumer, "g", rheo.OrderingPartition, 1, 2)
	s.appendKeys("ac")
	s.setOrdering("g", rheo.OrderingKey)
	s.noError(s.trySettle(consumer, store.Settlement{Outcome: store.Release, Delay: time.Hour}, first[0]))
	s.fetchFrom(consumer, "g", rheo.OrderingKey, 4)
	s.setOrdering("g", rheo.OrderingNone)
	s.fetchFrom(consumer, "g", rheo.OrderingNone, 3)
}

func reorderingFreesKeys(s *subject) {
	s.createStream(1)
	for _, n := range []int{3, 100} { // a store may use a different structure for many waiting events
		for _, ordering := range []rheo.Ordering{rheo.OrderingPartition, rheo.OrderingNone} {
			group := fmt.Sprint(ordering, n)
			s.createGroup(group, rheo.GroupConfig{Start: rheo.End, Ordering: rheo.OrderingKey})
			want := s.appendNamed(group+" ", n, rheo.Event{Key: "a"})
			first := s.fetchEvents(group, 1)
			s.fetchAll(group)
			s.setOrdering(group, ordering)
			s.ack(first...)
			equalList(s, "events of "+group, s.finishAll(group), want[1:])
		}
	}
}

func reorderingKeepsSettings(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxPerKey: 3, MaxAttempts: 7, Filter: rheo.Filter{Types: []string{"a"}}})
	s.noError(s.stream.Group("g").Pause(s.Context(), "a deploy", time.Time{}))
	want := s.groupInfo("g").Config
	s.setOrdering("g", rheo.OrderingNone)
	equalConfig(s, "the same ordering", s.groupInfo("g").Config, want)
	_, err := s.stream.EnsureGroup(s.Context(), "g", &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.checkError("EnsureGroup with another ordering", err, rheo.ErrConflict)
	equal(s, "the error names the call", strings.Contains(err.Error(), "SetOrdering"), true)

	s.setOrdering("g", rheo.OrderingKey)
	want.Ordering = rheo.OrderingKey
	want.MaxPerKey = 0
	equalConfig(s, "another ordering", s.groupInfo("g").Config, want)
	equal(s, "pause", s.groupInfo("g").Paused, "a deploy")
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.checkError("no ordering", s.stream.Group("g").SetOrdering(s.Context(), ""), rheo.ErrInvalid)
	s.checkError("a missing group", s.stream.Group("missing").SetOrdering(s.Context(), rheo.OrderingKey), rheo.ErrNotFound)
}

func defaultOrderingYields(s *subject) {
	s.createStream(1)
	ensure := func(group string, config rheo.GroupConfig) error {
		_, err := s.stream.EnsureGroup(s.Context(), group, &config)
		return err
	}
	for i, c := range []struct {
		choice      rheo.GroupConfig
		want, other rheo.Ordering
	}{
		{rheo.GroupConfig{Ordering: rheo.OrderingNone}, rheo.OrderingNone, rheo.OrderingKey},
		{rheo.GroupConfig{Ordering: rheo.OrderingNone, MaxPerKey: 200, Revision: 1}, rheo.OrderingNone, rheo.OrderingKey},
		{rheo.GroupConfig{Ordering: rheo.OrderingPartition}, rheo.OrderingPartition, rheo.OrderingNone},
		{rheo.GroupConfig{Ordering: rheo.OrderingKey}, rheo.OrderingKey, rheo.OrderingNone},
		{rheo.GroupConfig{StrictOrder: true}, rheo.OrderingKey, rheo.OrderingNone},
	} {
		group := fmt.Sprint("g", i)
		s.noError(ensure(group, rheo.GroupConfig{Start: rheo.End}))
		s.noError(ensure(group, rheo.GroupConfig{MaxAttempts: 7}))
		s.noError(ensure(group, rheo.GroupConfig{MaxPerKey: -1}))
		equal(s, "the default ordering", s.groupInfo(group).Config.Ordering, rheo.OrderingKey)
		equal(s, "nobody has chosen it", s.groupInfo(group).HasDefaultOrdering, true)
		want := s.appendNamed(group+" ", 100, rheo.Event{Key: "a"})
		first := s.fetchEvents(group, 1)
		s.fetchAll(group)

		s.checkError("MaxPerKey alone", ensure(group, rheo.GroupConfig{MaxPerKey: 1}), rheo.ErrConflict)
		s.noError(ensure(group, c.choice))
		s.noError(ensure(group, rheo.GroupConfig{})) // an old process restarts
		equal(s, "the chosen ordering", s.groupInfo(group).Config.Ordering, c.want)
		equal(s, "nobody has chosen it", s.groupInfo(group).HasDefaultOrdering, false)
		s.checkError("another choice", ensure(group, rheo.GroupConfig{Ordering: c.other}), rheo.ErrConflict)
		if c.want != rheo.OrderingNone {
			s.fetchAll(group)
			s.ack(first...)
		}
		equalList(s, "events of "+group, s.finishAll(group), want[1:])
	}

	s.noError(ensure("limited", rheo.GroupConfig{MaxPerKey: 2}))
	equal(s, "the ordering of a new group with MaxPerKey", s.groupInfo("limited").Config.Ordering, rheo.OrderingNone)
	for i, start := range []rheo.Position{rheo.Beginning, rheo.End} {
		group := fmt.Sprint("unused", i)
		s.noError(ensure(group, rheo.GroupConfig{Start: start}))
		s.noError(ensure(group, rheo.GroupConfig{MaxPerKey: 2}))
		equal(s, "the ordering of a group that has delivered nothing", s.groupInfo(group).Config.Ordering, rheo.OrderingNone)
	}
	s.noError(ensure("revised", rheo.GroupConfig{Revision: 2}))
	s.fetchEvents("revised", 1)
	s.noError(ensure("revised", rheo.GroupConfig{MaxPerKey: 2, Revision: 1})) // an old process restarts
	s.checkError("MaxPerKey with a higher Revision", ensure("revised", rheo.GroupConfig{MaxPerKey: 2, Revision: 3}), rheo.ErrConflict)
	equal(s, "the ordering after a refusal", s.groupInfo("revised").Config.Ordering, rheo.OrderingKey)
	s.noError(ensure("set", rheo.GroupConfig{}))
	s.setOrdering("set", rheo.OrderingKey)
	s.checkError("a choice after SetOrdering", ensure("set", rheo.GroupConfig{MaxPerKey: 2}), rheo.ErrConflict)
}

func storedGroupStaysUnordered(s *subject) {
	s.createStream(1, "g")
	s.rewriteDocuments(func(document string) string { return strings.Replace(document, `"none"`, `""`, 1) })
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 7})
	equal(s, "ordering", s.groupInfo("g").Config.Ordering, rheo.OrderingNone)
}
