package storetest

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases cover the basics of groups: every group receives every event from its start position onward, and the
// group's consumers share those events.

func groupCases() []testCase {
	return []testCase{
		{name: "the groups of many streams are described at once", run: groupsOfManyStreams},
		{name: "the scheduled events of many streams are described at once", needs: []ability{scheduler}, run: schedulesOfManyStreams},
		{name: "each group has its own progress", run: groupsAreIndependent},
		{name: "groups of two streams can have the same name", run: sameGroupNameOnTwoStreams},
		{name: "a stream can have many groups", run: manyGroups},
		{name: "two consumers never get the same event", run: consumersShareEvents},
		{name: "concurrent consumers never get the same event", run: concurrentConsumersShareEvents},
		{name: "a group starts at the beginning by default", run: startAtBeginning},
		{name: "a group can start at the end", run: startAtEnd},
		{name: "a group can start after a sequence of each partition", run: startAfterSequences},
		{name: "a group can start after sequences that do not exist yet", run: startAfterFutureSequence},
		{name: "a group can start at a time", run: startAtTime},
		{name: "a group that starts at the end gets every event that follows", run: startBesideWriter},
		{name: "a consumer can fetch from some partitions", run: fetchFromPartitions},
		{name: "EnsureGroup keeps an existing group", run: ensureGroupKeepsExisting},
		{name: "EnsureGroup refuses another ordering", run: ensureGroupRefusesChange},
		{name: "EnsureGroup changes the configuration", run: ensureGroupChanges},
		{name: "many processes can ensure a group at once", run: ensureGroupAtOnce},
		{name: "groups are listed by name", run: groupsAreListed},
		{name: "Groups leaves out names that do not exist", run: groupsByName},
		{name: "a group has the configuration that it was created with", run: groupConfigComesBack},
		{name: "every call reports a missing group, and a missing stream first", run: missingGroup},
	}
}

func groupsAreIndependent(s *subject) {
	s.createStream(1, "a", "b")
	s.fillPartition(0, 4)
	s.ack(s.fetchNext("a", 1, 2)...)
	s.reject("no", s.fetchNext("a", 3)...)
	s.retry("later", time.Hour, s.fetchNext("a", 4)...)
	other := s.groupInfo("b")
	equal(s, "lag of the other", other.Lag, 4)
	equal(s, "retries of the other", other.Retrying, 0)
	s.checkDeadLetters("b")
	for _, d := range s.fetchAll("b", 1, 2, 3, 4) {
		equal(s, "attempt", d.Attempt, 1)
		equal(s, "group", d.Group, "b")
	}
	s.checkDeadLetters("a", 3)
	equal(s, "lag", s.groupLag("a"), 1)
}

func sameGroupNameOnTwoStreams(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	other, err := s.client.EnsureStream(s.Context(), "other", nil)
	s.noError(err)
	_, err = other.EnsureGroup(s.Context(), "g", nil)
	s.noError(err)
	_, err = other.Append(s.Context(), newEvent("of the other"))
	s.noError(err)
	s.ack(s.fetchNext("g", 1)...)
	deliveries, _, err := s.store.Fetch(s.Context(), store.FetchRequest{
		Stream: "other", Group: "g", Consumer: "consumer", Max: 10, LeaseDuration: leaseDuration,
	})
	s.noError(err)
	equalList(s, "events of the other stream", deliveredIDs(deliveries), []string{"of the other"})
	s.ack(deliveries...)
	s.fetchAll("g", 2)
	equal(s, "lag", s.groupLag("g"), 1)
}

func manyGroups(s *subject) {
	s.createStream(1)
	n := s.scaleCount(25)
	for i := range n {
		s.createGroup(fmt.Sprint("g", i), rheo.GroupConfig{})
	}
	s.fillPartition(0, 5)
	for i := range n {
		equalList(s, "events", s.finishAll(fmt.Sprint("g", i)), []string{"0-1", "0-2", "0-3", "0-4", "0-5"})
	}
}

func consumersShareEvents(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 10)
	first := s.fetchOnce("g", store.FetchRequest{Max: 4, Consumer: "one"})
	second := s.fetchOnce("g", store.FetchRequest{Max: 4, Consumer: "two"})
	rest := s.fetchEvents("g", 100)
	all := append(append(deliveredIDs(first), deliveredIDs(second)...), deliveredIDs(rest)...)
	equal(s, "events delivered", len(all), 10)
	s.checkEachOnce("three fetches", all, s.allIDs())
	s.ack(rest...)
	s.ack(second...)
	s.ack(first...)
	s.fetchAll("g")
	equal(s, "lag", s.groupLag("g"), 0)
}

func concurrentConsumersShareEvents(s *subject) {
	s.createStream(3, "g")
	const consumers = 6
	total := int64(s.scaleCount(300))
	var mu sync.Mutex
	var got []string
	var count atomic.Int64
	s.runTogether(consumers+1, func(i int) error {
		if i == consumers {
			return s.tryAppendMany(int(total))
		}
		for count.Load() < total {
			deliveries, err := s.tryFetch(s.store, "g", store.FetchRequest{Max: 1 + i*3})
			if err != nil {
				return err
			}
			mu.Lock()
			got = append(got, deliveredIDs(deliveries)...)
			mu.Unlock()
			count.Add(int64(len(deliveries)))
			if err := s.tryAck(s.store, deliveries...); err != nil {
				return err
			}
		}
		return nil
	})
	s.checkEachOnce("six consumers", got, s.allIDs())
	equal(s, "events", int64(len(got)), total)
	equal(s, "lag", s.groupLag("g"), 0)
}

func (s *subject) tryAppendMany(n int) error {
	for i := 0; i < n; {
		batch := make([]rheo.Event, min(n-i, 1+i%7))
		for j := range batch {
			batch[j] = newEvent(fmt.Sprint("e", i))
			i++
		}
		if _, err := s.stream.Append(s.Context(), batch...); err != nil {
			return err
		}
	}
	return nil
}

// checkNewGroup checks the frontier and the lag of a partition in which the group has no pending events.
func (s *subject) checkNewGroup(group string, partition int, frontier, lag int64) {
	s.Helper()
	p := s.groupInfo(group).Partitions[partition]
	equal(s, "partition", p.Partition, partition)
	equal(s, "frontier", p.Frontier, frontier)
	equal(s, "lag", p.Lag, lag)
	equal(s, "unfinished", p.Unfinished, lag)
}

func startAtBeginning(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 3)
	s.createGroup("g", rheo.GroupConfig{})
	s.checkNewGroup("g", 0, 0, 3)
	s.fetchAll("g", 1, 2, 3)
}

func startAtEnd(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 3)
	s.createGroup("g", rheo.GroupConfig{Start: rheo.End})
	s.checkNewGroup("g", 0, 3, 0)
	s.fetchAll("g")
	s.fillPartition(0, 2)
	s.checkNewGroup("g", 0, 3, 2)
	s.ack(s.fetchAll("g", 4, 5)...)
	s.checkNewGroup("g", 0, 5, 0)
}

func startAfterSequences(s *subject) {
	s.createStream(3)
	for p := range 3 {
		s.fillPartition(p, 3)
	}
	s.createGroupAfter("g", 2, 0, 3)
	s.checkNewGroup("g", 0, 2, 1)
	s.checkNewGroup("g", 1, 0, 3)
	s.checkNewGroup("g", 2, 3, 0)
	equalList(s, "events", sortIDs(s.finishAll("g")), []string{"0-3", "1-1", "1-2", "1-3"})
	equal(s, "lag", s.groupLag("g"), 0)
}

func startAfterFutureSequence(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 3)
	s.createGroupAfter("g", 5)
	equal(s, "lag", s.groupLag("g"), 0)
	s.fillPartition(0, 2)
	s.fetchAll("g")
	equal(s, "lag", s.groupLag("g"), 0)
	s.fillPartition(0, 2)
	s.ack(s.fetchAll("g", 6, 7)...)
	equal(s, "lag", s.groupLag("g"), 0)
}

func startAtTime(s *subject) {
	s.createStream(3)
	noon := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	for partition, offsets := range []string{
		"-2s -1us 0s 1s",
		"-1s 2s -3s 4s", // the group starts at the second event, so it also gets the older third
		"-2s -1s",
	} {
		for i, offset := range strings.Fields(offsets) {
			d, err := time.ParseDuration(offset)
			s.noError(err)
			e := newEvent(idAt(partition, int64(i+1)))
			e.Timestamp = noon.Add(d)
			s.appendTo(partition, e)
		}
	}
	s.createGroup("g", rheo.GroupConfig{Start: rheo.PositionAt(noon.In(time.FixedZone("", 7200)))})
	s.checkNewGroup("g", 0, 2, 2)
	s.checkNewGroup("g", 1, 1, 3)
	s.checkNewGroup("g", 2, 2, 0)
	equalList(s, "events", sortIDs(s.finishAll("g")), []string{"0-3", "0-4", "1-2", "1-3", "1-4"})
	late := newEvent("late")
	late.Timestamp = noon.Add(-time.Hour) // timestamps no longer matter once the group exists
	s.appendTo(2, late)
	equalList(s, "events appended later", s.finishAll("g"), []string{"late"})
}

func startBesideWriter(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 20)
	n := s.scaleCount(100)
	s.runTogether(2, func(i int) error {
		if i == 0 {
			return s.tryAppendMany(n)
		}
		for g := range 10 {
			if _, err := s.stream.EnsureGroup(s.Context(), fmt.Sprint("g", g), &rheo.GroupConfig{Start: rheo.End}); err != nil {
				return err
			}
		}
		return nil
	})
	for g := range 10 {
		group := fmt.Sprint("g", g)
		start := s.frontierOf(group)
		if start < 20 {
			s.Fatalf("the group starts after event %d, but there were 20", start)
		}
		var want []int64
		for sequence := start + 1; sequence <= int64(20+n); sequence++ {
			want = append(want, sequence)
		}
		s.ack(s.fetchAll(group, want...)...)
		equal(s, "lag", s.groupLag(group), 0)
	}
}

func fetchFromPartitions(s *subject) {
	s.createStream(3, "g")
	for p := range 3 {
		s.fillPartition(p, 3)
	}
	fetchFrom := func(partitions ...int) []string {
		var ids []string
		for range 6 {
			ids = append(ids, deliveredIDs(s.fetchOnce("g", store.FetchRequest{Max: 2, Partitions: partitions}))...)
		}
		return sortIDs(ids)
	}
	equalList(s, "events of one", fetchFrom(1), []string{"1-1", "1-2", "1-3"})
	equalList(s, "events of the others", fetchFrom(2, 0), []string{"0-1", "0-2", "0-3", "2-1", "2-2", "2-3"})
	s.fetchAll("g")
}

func groupsAreListed(s *subject) {
	s.createStream(1)
	infos, err := s.stream.Groups(s.Context())
	s.noError(err)
	equal(s, "groups", len(infos), 0)
	other, err := s.client.EnsureStream(s.Context(), s.stream.Name()+"2", nil)
	s.noError(err)
	_, err = other.EnsureGroup(s.Context(), "of the other", nil)
	s.noError(err)
	for _, g := range []string{"b", "é", "a", "B", "a b"} {
		s.createGroup(g, rheo.GroupConfig{})
	}
	s.fillPartition(0, 2)
	s.ack(s.fetchNext("b", 1)...)
	infos, err = s.stream.Groups(s.Context())
	s.noError(err)
	var got []string
	for i := range infos {
		got = append(got, fmt.Sprint(infos[i].Name, infos[i].Lag))
	}
	equalList(s, "groups and their lag", got, []string{"B2", "a2", "a b2", "b1", "é2"})
}

func groupsByName(s *subject) {
	s.createStream(1)
	names := func(names ...string) string {
		s.Helper()
		infos, err := s.store.Groups(s.Context(), s.stream.Name(), names...)
		s.noError(err)
		var got []string
		for i := range infos {
			got = append(got, infos[i].Name)
		}
		return strings.Join(got, " ")
	}
	equal(s, "a name without any group", names("a"), "")
	for _, g := range []string{"c", "a", "b"} {
		s.createGroup(g, rheo.GroupConfig{})
	}
	equal(s, "one name", names("b"), "b")
	equal(s, "names in another order", names("c", "a"), "a c")
	equal(s, "a name that does not exist among others", names("none", "c", "A"), "c")
	equal(s, "only names that do not exist", names("none"), "")
	equal(s, "all", names(), "a b c")
}

func missingGroup(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	for _, c := range allCalls() {
		if c.needs == aGroup {
			s.checkMissing(c.name, c.do(s.Context(), s.store, s.stream.Name(), "unknown"), "group")
			s.checkMissing(c.name, c.do(s.Context(), s.store, "unknown", "unknown"), "stream")
		}
	}
}
