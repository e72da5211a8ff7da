package storetest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// A replay redelivers exactly those selected events that the group has already reached. The cases in replay_effects.go
// check what it does to their state.

func replayCases() []testCase {
	return []testCase{
		{name: "finished events are delivered again", run: replayFromSequence},
		{name: "unfinished events before the selected ones are not lost", run: replayAboveFrontier},
		{name: "events that were never delivered do not count and still come", run: replayOfNewEvents},
		{name: "events before the start of the group can be replayed", run: replayBeforeStart},
		{name: "a filter can select events by time", run: replayByTime},
		{name: "a filter selects the same events as in Query", run: replayByFilter},
		{name: "IDs select events in all partitions, and unknown IDs are ignored", run: replayByID},
		{name: "attempts start again at 1", run: replayRestartsAttempts},
		{name: "selected events lose their leases, others keep them", run: replayEndsLeases},
		{name: "an event that waits for a retry comes at once", run: replayEndsDelays},
		{name: "other groups do not notice", run: replayAffectsOneGroup},
		{name: "events that are appended later still arrive", run: replayAndLaterAppends},
		{name: "dead letters of selected events are removed", run: replayRemovesDeadLetters},
		{name: "a replayed event can become a dead letter again", run: replayedEventFailsAgain},
		{name: "an ordered group gets replayed events in order", run: replayInOrder},
		{name: "a group that starts after the end of the log never gets events that do not exist", run: replayAfterLog},
		{name: "events can be replayed several times", run: replayTwice},
		{name: "any number of separate events is replayed, in steps", run: replayOfSeparateEvents},
		{name: "an event that is acknowledged during the replay comes once more", run: replayBesideAck},
		{name: "an empty filter is refused", run: replayOfEverything},
	}
}

// createFinished creates a single-partition stream with n events, all of them finished by group "g".
func (s *subject) createFinished(n int) {
	s.Helper()
	s.createStream(1, "g")
	s.fillPartition(0, n)
	equal(s, "finished events", len(s.finishAll("g")), n)
}

// checkReplay fails the test unless the filter replays exactly the given events. The group must have no unfinished
// events.
func (s *subject) checkReplay(what string, filter rheo.Filter, ids ...string) {
	s.Helper()
	equal(s, "events replayed by "+what, s.replay("g", filter), int64(len(ids)))
	equalList(s, "events after the replay by "+what, sortIDs(s.finishAll("g")), ids)
}

func replayFromSequence(s *subject) {
	s.createFinished(6)
	equal(s, "events replayed", s.replay("g", sequencesFrom(4)), 3)
	equal(s, "lag", s.groupLag("g"), 3)
	s.ack(s.fetchAll("g", 4, 5, 6)...)
	equal(s, "lag", s.groupLag("g"), 0)
	equal(s, "events replayed", s.replay("g", sequencesFrom(1)), 6)
	s.ack(s.fetchAll("g", 1, 2, 3, 4, 5, 6)...)
}

// Of 200 events, 150 have been delivered, and the committed offset is 10. A replay from 120 must not affect events 11
// to 119.
func replayAboveFrontier(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 200)
	d := s.fetchEvents("g", 150)
	equal(s, "deliveries", len(d), 150)
	s.ack(d[:10]...)
	s.retry("again", 0, d[10:20]...)
	s.ack(d[139:]...)
	equal(s, "events replayed", s.replay("g", sequencesFrom(120)), 31)
	equal(s, "frontier", s.frontierOf("g"), 10)
	s.ack(d[20:119]...) // their leases are still valid
	want := []int64{11, 12, 13, 14, 15, 16, 17, 18, 19, 20}
	for sequence := int64(120); sequence <= 200; sequence++ {
		want = append(want, sequence)
	}
	s.ack(s.fetchAll("g", want...)...)
	equal(s, "frontier", s.frontierOf("g"), 200)
}

func replayOfNewEvents(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 20)
	s.ack(s.fetchNext("g", 1, 2, 3, 4, 5)...)
	for _, from := range []int64{6, 15, 20, 21, 1 << 40} {
		equal(s, fmt.Sprint("events replayed from ", from), s.replay("g", sequencesFrom(from)), 0)
		n := s.repair("g", store.Replay, map[int][]store.Range{0: {{From: from, To: 1 << 50}}})
		equal(s, fmt.Sprint("events replayed by the store from ", from), n, 0)
	}
	equal(s, "frontier", s.frontierOf("g"), 5)
	s.fillPartition(0, 1)
	s.ack(s.fetchAll("g", 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21)...)
}

func replayBeforeStart(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 4)
	s.createGroup("g", rheo.GroupConfig{Start: rheo.End})
	s.fillPartition(0, 2)
	s.ack(s.fetchNext("g", 5)...)
	equal(s, "events replayed", s.replay("g", sequencesFrom(3)), 3)
	equal(s, "frontier", s.frontierOf("g"), 2)
	s.ack(s.fetchAll("g", 3, 4, 5, 6)...)
	equal(s, "events replayed", s.replay("g", rheo.Filter{IDs: []string{"0-1"}}), 1)
	s.ack(s.fetchAll("g", 1)...)
	equal(s, "lag", s.groupLag("g"), 0)
}

func replayByTime(s *subject) {
	s.createStream(2, "g")
	noon := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	for i, minutes := range []int{0, 10, 5, 20} {
		for p := range 2 {
			e := newEvent(idAt(p, int64(i+1)))
			e.Timestamp = noon.Add(time.Duration(minutes+p*100) * time.Minute)
			s.appendTo(p, e)
		}
	}
	s.finishAll("g")
	since := noon.Add(10 * time.Minute).In(time.FixedZone("", -3600))
	s.checkReplay("the time since", rheo.Filter{Since: since}, "0-2", "0-4", "1-1", "1-2", "1-3", "1-4")
	s.checkReplay("a time after all events", rheo.Filter{Since: noon.Add(24 * time.Hour)})
	s.checkReplay("a time span", rheo.Filter{Since: noon, Before: noon.Add(6 * time.Minute)}, "0-1", "0-3")
}

func replayByFilter(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(0, 10)
	s.fillPartition(1, 10)
	s.finishAll("g")
	filter := rheo.Filter{
		IDs:   []string{"0-2", "0-3", "0-9", "1-4", "1-10", "0-1"},
		Where: []rheo.Condition{{Field: "sequence", Op: ">", Value: 1}},
	}
	selected := s.queryIDs(filter, rheo.QueryOptions{})
	equal(s, "events replayed", s.replay("g", filter), int64(len(selected)))
	info := s.groupInfo("g")
	equal(s, "lag from the first unfinished events", info.Lag, 9+7)
	equal(s, "unfinished", info.Unfinished, 5)
	equalList(s, "events", sortIDs(s.finishAll("g")), sortIDs(selected))
	s.checkReplay("a filter that selects nothing", sequencesFrom(99))
	s.checkReplay("a partition", where("partition", "=", 1), "1-1", "1-10", "1-2", "1-3", "1-4", "1-5", "1-6", "1-7", "1-8", "1-9")
	equal(s, "events replayed by a filter for all", s.replay("g", sequencesFrom(1)), 20)
}

func replayByID(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(0, 5)
	s.fillPartition(1, 5)
	s.appendDirectly(append(eventsIn(0, "both"), eventsIn(1, "both")...)...)
	s.finishAll("g")
	s.checkReplay("IDs", rheo.Filter{IDs: []string{"1-5", "0-2", "both", "0-2", "unknown"}}, "0-2", "1-5", "both", "both")
	s.checkReplay("an unknown ID", rheo.Filter{IDs: []string{"unknown"}})
}

func replayInOrder(s *subject) {
	s.createOrdered(6, 5)
	s.ack(s.fetchBatch(2, 1, 2)...)
	d := s.fetchBatch(2, 3, 4)
	equal(s, "events replayed", s.replay("g", rheo.Filter{IDs: []string{"0-2", "0-4"}}), 2)
	s.fetchBatch(10) // 3 is in flight
	s.ack(d[0])
	s.ack(s.fetchBatch(10, 2, 4, 5, 6)...)
	s.replay("g", sequencesFrom(1))
	s.ack(s.fetchBatch(3, 1, 2, 3)...)
	s.ack(s.fetchBatch(10, 4, 5, 6)...)
}

func replayAfterLog(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 3)
	s.createGroupAfter("g", 10)
	s.repair("g", store.Replay, map[int][]store.Range{0: {{From: 2, To: 8}}})
	for _, id := range s.finishAll("g") {
		if !slices.Contains([]string{"0-2", "0-3"}, id) {
			s.Fatalf("%q was delivered", id)
		}
	}
	equal(s, "lag", s.groupLag("g"), 0)
	s.fillPartition(0, 9)
	if ids := s.finishAll("g"); !slices.Contains(ids, "0-11") || !slices.Contains(ids, "0-12") {
		s.Fatalf("after the log had 12 events, the group got %v", ids)
	}
	equal(s, "lag", s.groupLag("g"), 0)
}

func replayTwice(s *subject) {
	s.createFinished(4)
	for range 3 {
		equal(s, "events replayed", s.replay("g", sequencesFrom(2)), 3)
	}
	d := s.fetchAll("g", 2, 3, 4)
	s.replay("g", sequencesFrom(3))
	s.ack(d[0])
	s.checkError("an acknowledgement with a lease from before", s.tryAck(s.store, d[1]), rheo.ErrStaleLease)
	s.ack(s.fetchAll("g", 3, 4)...)
	equal(s, "lag", s.groupLag("g"), 0)
}

// countSeparate returns how many non-adjacent events a case should use. With UnlimitedWaiting, that exceeds the usual
// limit on unfinished ranges.
func (s *subject) countSeparate() int {
	if s.config.UnlimitedWaiting {
		return s.scaleCount(ledger.DefaultMaxRuns + 100)
	}
	return s.scaleCount(1100)
}

func replayOfSeparateEvents(s *subject) {
	n := s.countSeparate()
	s.createStream(1, "g")
	s.appendCycle(2*n, "ab")
	s.finishAll("g")
	var reports []int64
	ctx := rheo.WithProgress(s.Context(), func(changed int64) { reports = append(reports, changed) })
	replayed, err := s.stream.Group("g").Replay(ctx, rheo.Filter{Keys: []string{"a"}})
	s.noError(err)
	equal(s, "events replayed", replayed, int64(n))
	equal(s, "reports of progress", len(reports), (n+999)/1000)
	equal(s, "last report", reports[len(reports)-1], replayed)
	s.checkEachOnce("events", s.finishAll("g"), s.queryIDs(rheo.Filter{Keys: []string{"a"}}, rheo.QueryOptions{}))
	equal(s, "lag", s.groupLag("g"), 0)
}

func replayBesideAck(s *subject) {
	s.createStream(1, "g")
	for round := range s.scaleCount(40) {
		s.fillPartition(0, 1)
		d := s.fetchEvents("g", 1)
		equal(s, "deliveries", len(d), 1)
		s.runTogether(2, func(i int) error {
			if i == round%2 {
				_, err := s.stream.Group("g").Replay(s.Context(), sequencesFrom(d[0].Sequence))
				return err
			}
			err := s.tryAck(s.store, d[0])
			if errors.Is(err, rheo.ErrStaleLease) {
				return nil
			}
			return err
		})
		s.ack(s.fetchAll("g", d[0].Sequence)...)
		equal(s, "lag", s.groupLag("g"), 0)
	}
}

func replayOfEverything(s *subject) {
	s.createFinished(3)
	_, err := s.stream.Group("g").Replay(s.Context(), rheo.Filter{IDs: []string{}})
	s.checkInvalid("an empty filter", err, "filter")
	equal(s, "lag", s.groupLag("g"), 0)
}
