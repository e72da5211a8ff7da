package storetest

import (
	"fmt"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases check what EnsureGroup keeps, changes and refuses to change when the group already exists.

func ensureGroupKeepsExisting(s *subject) {
	s.createStream(1)
	config := rheo.GroupConfig{Ordering: rheo.OrderingPartition, MaxAttempts: 7, MinRetryDelay: time.Minute, MaxRetryDelay: 2 * time.Hour}
	s.createGroup("g", config)
	s.fillPartition(0, 3)
	s.ack(s.fetchNext("g", 1)...)
	before := s.groupInfo("g")
	s.clock.Advance(time.Hour)
	atEnd := config
	atEnd.Start = rheo.End // Start is ignored for an existing group
	for _, c := range []rheo.GroupConfig{{}, config, atEnd, {MaxAttempts: 7}} {
		s.noError(s.store.EnsureGroup(s.Context(), s.stream.Name(), "g", c, []int64{3}))
		s.createGroup("g", c)
	}
	after := s.groupInfo("g")
	equalConfig(s, "configuration", after.Config, before.Config)
	equal(s, "created at", after.CreatedAt, before.CreatedAt)
	equal(s, "frontier", after.Partitions[0].Frontier, 1)
}

func ensureGroupRefusesChange(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 7})
	before := fmt.Sprintf("%+v", s.groupInfo("g"))
	c := rheo.GroupConfig{Ordering: rheo.OrderingPartition, MaxAttempts: 8}
	s.checkError("another ordering", s.store.EnsureGroup(s.Context(), s.stream.Name(), "g", c, []int64{0}), rheo.ErrConflict)
	equal(s, "the group", fmt.Sprintf("%+v", s.groupInfo("g")), before)
}

// A change also applies to events that are already in flight.
func ensureGroupChanges(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 7})
	s.fillPartition(0, 2)
	d := s.fetchNext("g", 1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 1, MinRetryDelay: time.Minute})
	s.createGroup("g", rheo.GroupConfig{MaxRetryDelay: 2 * time.Hour})
	equalConfig(s, "configuration", s.groupInfo("g").Config, rheo.GroupConfig{
		Ordering: rheo.OrderingNone, MaxAttempts: 1, MinRetryDelay: time.Minute, MaxRetryDelay: 2 * time.Hour,
	})
	s.reject("the last attempt", d...)
	s.checkDeadLetters("g", 1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: -1})
	for range 30 {
		s.retry("no limit", 0, s.fetchNext("g", 2)...)
	}
	s.checkDeadLetters("g", 1)
}

func ensureGroupAtOnce(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 30)
	var mu sync.Mutex
	var got []string
	s.runTogether(8, func(int) error {
		for range 3 {
			group, err := newClient(s.store).Stream(s.stream.Name()).EnsureGroup(s.Context(), "g", &rheo.GroupConfig{MaxAttempts: 7})
			if err != nil {
				return err
			}
			deliveries, err := s.tryFetch(s.store, group.Name(), store.FetchRequest{})
			if err != nil {
				return err
			}
			mu.Lock()
			got = append(got, deliveredIDs(deliveries)...)
			mu.Unlock()
			if err := s.tryAck(s.store, deliveries...); err != nil {
				return err
			}
		}
		return nil
	})
	equal(s, "max attempts", s.groupInfo("g").Config.MaxAttempts, 7)
	s.checkEachOnce("all callers", append(got, s.finishAll("g")...), s.allIDs())
}

func groupConfigComesBack(s *subject) {
	s.createStream(1, "plain")
	configs := fullConfigs()
	for name, c := range configs {
		s.createGroup(name, c)
	}
	for name, c := range configs {
		info := s.groupInfo(name)
		equal(s, "stream", info.Stream, s.stream.Name())
		equal(s, "name", info.Name, name)
		equalConfig(s, "configuration of "+name, info.Config, c)
		s.checkTime("created at", info.CreatedAt, s.clock.Now())
	}
	equalConfig(s, "default configuration", s.groupInfo("plain").Config, rheo.GroupConfig{
		Ordering: rheo.OrderingNone, MaxAttempts: 25, MinRetryDelay: time.Second, MaxRetryDelay: time.Hour,
	})
}

// fullConfigs returns configurations with unusual values for the start position and the retry policy.
func fullConfigs() map[string]rheo.GroupConfig {
	return map[string]rheo.GroupConfig{
		"ordered": {
			Start: rheo.End, Ordering: rheo.OrderingPartition, MaxAttempts: 7,
			MinRetryDelay: 1500 * time.Millisecond, MaxRetryDelay: 365 * 24 * time.Hour,
		},
		"unordered": {
			Start: rheo.PositionAt(time.Date(2026, 1, 31, 12, 0, 0, 123_456_000, time.UTC)), Ordering: rheo.OrderingNone, MaxAttempts: 1_000_000,
			MinRetryDelay: time.Nanosecond, MaxRetryDelay: time.Hour + time.Nanosecond,
		},
	}
}
