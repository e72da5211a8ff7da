package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
)

// After a seek, a group receives exactly the events after the new position, and all its earlier leases are lost.

func seekCases() []testCase {
	return []testCase{
		{name: "a group can start over", run: seekToBeginning},
		{name: "a group can continue at every position", run: seekToPositions},
		{name: "each partition continues after its own sequence", run: seekAfterSequences},
		{name: "attempts and delays are forgotten", run: seekForgetsAttempts},
		{name: "dead letters before the position stay, those after it are removed", run: seekKeepsEarlierDeadLetters},
		{name: "all leases end", run: seekEndsLeases},
		{name: "other groups and events do not change", run: seekAffectsOneGroup},
		{name: "events that are appended later still arrive", run: seekAndLaterAppends},
	}
}

func seekToBeginning(s *subject) {
	s.createFinished(4)
	s.seek("g", rheo.Beginning)
	s.checkNewGroup("g", 0, 0, 4)
	d := s.fetchAll("g", 1, 2, 3, 4)
	equal(s, "attempt", d[0].Attempt, 1)
	s.ack(d...)
	s.checkNewGroup("g", 0, 4, 0)
}

func seekToPositions(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(0, 2)
	s.fillPartition(1, 2)
	s.clock.Advance(time.Hour)
	later := s.clock.Now().Truncate(time.Microsecond)
	s.fillPartition(0, 2)
	s.finishAll("g")
	for _, c := range []struct {
		to   rheo.Position
		want []string
	}{
		{rheo.PositionAt(later), []string{"0-3", "0-4"}},
		{rheo.End, nil},
		{rheo.PositionAt(later.Add(time.Hour)), nil},
		{rheo.Beginning, []string{"0-1", "0-2", "0-3", "0-4", "1-1", "1-2"}},
	} {
		s.seek("g", c.to)
		equal(s, fmt.Sprintf("lag after a seek to %q", c.to), s.groupLag("g"), int64(len(c.want)))
		equalList(s, fmt.Sprintf("events after a seek to %q", c.to), sortIDs(s.finishAll("g")), c.want)
	}
}

func seekAfterSequences(s *subject) {
	s.createStream(3, "g")
	for p := range 3 {
		s.fillPartition(p, 4)
	}
	seek := func(after ...int64) {
		s.Helper()
		s.noError(s.store.Seek(s.Context(), s.stream.Name(), "g", after))
	}
	seek(3, 0, 4) // forward, past events that were never delivered
	equalList(s, "events", sortIDs(s.finishAll("g")), []string{"0-4", "1-1", "1-2", "1-3", "1-4"})
	seek(4, 2, 3)
	equalList(s, "events", sortIDs(s.finishAll("g")), []string{"1-3", "1-4", "2-4"})
	seek(4, 4, 6) // past the end of partition 2
	equal(s, "lag", s.groupLag("g"), 0)
	s.fillPartition(2, 3)
	equalList(s, "events", s.finishAll("g"), []string{"2-7"})
}

func seekForgetsAttempts(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 2})
	s.fillPartition(0, 4)
	d := s.fetchNext("g", 1, 2, 3)
	s.reject("no", d[0])
	s.retry("later", time.Hour, d[1])
	s.retry("again", 0, d[2])
	s.seek("g", rheo.Beginning)
	s.checkCounts("after a seek", "g", 0, 0, 0)
	for _, d := range s.fetchAll("g", 1, 2, 3, 4) {
		equal(s, "attempt", d.Attempt, 1)
		equal(s, "last error", d.LastError, "")
	}
	equal(s, "max attempts", s.groupInfo("g").Config.MaxAttempts, 2)
}

func seekKeepsEarlierDeadLetters(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(0, 4)
	s.fillPartition(1, 2)
	s.reject("no", s.fetchEvents("g", 6)...)
	check := func(what string, ids ...string) {
		s.Helper()
		var got []string
		for _, letter := range s.deadLetters("g") {
			got = append(got, letter.ID)
		}
		equalList(s, "dead letters after a seek "+what, got, ids)
		equal(s, "dead letters counted", s.groupInfo("g").DeadLetters, int64(len(ids)))
	}
	s.seek("g", rheo.End)
	check("to the end", "0-1", "0-2", "0-3", "0-4", "1-1", "1-2")
	s.noError(s.store.Seek(s.Context(), s.stream.Name(), "g", []int64{2, 1}))
	check("after 2 and 1", "0-1", "0-2", "1-1")
	equalList(s, "events", sortIDs(s.finishAll("g")), []string{"0-3", "0-4", "1-2"})
	s.seek("g", rheo.Beginning)
	check("to the beginning")
}

func seekEndsLeases(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	old := s.fetchNext("g", 1, 2)
	s.seek("g", rheo.Beginning)
	s.checkRefused("a lease from before the seek", old[0], rheo.ErrStaleLease)
	current := s.fetchAll("g", 1, 2)
	s.checkRefused("a lease from before the seek, after the event was delivered again", old[1], rheo.ErrStaleLease)
	s.ack(current...)
	s.seek("g", rheo.Beginning)
	old = s.fetchAll("g", 1, 2)
	s.seek("g", rheo.End)
	s.checkRefused("a lease of an event before the position", old[0], rheo.ErrStaleLease)
}

func seekAffectsOneGroup(s *subject) {
	s.createStream(1, "g", "other")
	s.fillPartition(0, 3)
	s.finishAll("g")
	ofOther := s.fetchNext("other", 1, 2)
	s.reject("no", ofOther[0])
	before := fmt.Sprintf("%+v", s.groupInfo("other"))
	s.seek("g", rheo.Beginning)
	equal(s, "the other group", fmt.Sprintf("%+v", s.groupInfo("other")), before)
	s.checkDeadLetters("other", 1)
	s.ack(ofOther[1])
	s.fetchAll("other", 3)
	equal(s, "events", len(s.readPartition(0)), 3)
}

func seekAndLaterAppends(s *subject) {
	s.createFinished(2)
	s.seek("g", rheo.End)
	s.fillPartition(0, 1)
	s.ack(s.fetchAll("g", 3)...)
	s.seek("g", rheo.Beginning)
	s.fillPartition(0, 1)
	s.ack(s.fetchAll("g", 1, 2, 3, 4)...)
	equal(s, "lag", s.groupLag("g"), 0)
}
