package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases cover Trim and retention limits. Old events are removed from the log, but a group never loses a pending
// event or a dead letter.

func retentionCases() []testCase {
	return append([]testCase{
		{name: "Trim removes the oldest events of each partition", run: trimRemovesOldest},
		{name: "Trim removes no more events than its limit", run: trimHasLimit},
		{name: "the ID of a removed event can be used again", run: trimmedIDIsFree},
		{name: "a group that comes late counts what it has missed", run: lateGroupCountsMissed},
		{name: "a new group and a seek begin with the first event that is left", run: groupsBeginWithFirstEvent},
		{name: "a group keeps the events that it has begun", run: groupKeepsBegunEvents},
		{name: "a dead letter keeps its event", run: deadLetterKeepsEvent},
		{name: "a trim keeps what each group needs in each partition", run: trimKeepsForEachGroup},
		{name: "each group keeps its many retries in each partition", run: trimKeepsManyForEachGroup},
		{name: "a trim keeps the replayed events next to erased ones", run: trimPassesErasedInReplay},
		{name: "removing a dead letter's copy leaves its reused ID taken", run: copyLeavesReusedIDTaken},
		{name: "a group keeps the events that it has replayed, wherever a trim ends", run: trimKeepsReplayedEvents},
		{name: "a dead letter is kept at each place of a trim", run: func(s *subject) { keptAtEachPlace(s, store.Reject) }},
		{name: "a retry is kept at each place of a trim", run: func(s *subject) { keptAtEachPlace(s, store.Retry) }},
		{name: "a leased event is kept at each place of a trim", run: func(s *subject) { keptAtEachPlace(s, "") }},
		{name: "a kept dead letter blocks its own key after a redrive", run: keptLetterBlocksOwnKey},
		{name: "a stream keeps no more than its limits and its groups need", run: streamKeepsLimits},
		{name: "a timestamp in the future does not stop MaxAge", run: futureStopsNothing},
		{name: "an abandoned group holds nothing back", run: abandonedGroupHoldsNothing},
		{name: "many processes can trim while others append and consume", run: trimWhileWorking},
		{name: "limits, removed events and kept dead letters last over a restart", needs: []ability{durable}, run: retentionAfterRestart},
		{name: "a warning says that an abandoned group has missed events", run: warnOfMissed},
		{name: "a warning says that Tail has missed events", run: warnOfMissedTail},
		{name: "the end of a stream never goes back beside trims", run: endStaysBesideTrims},
	}, openRetentionCases()...)
}

func trimRemovesOldest(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(0, 10)
	s.fillPartition(1, 3)
	s.finishAll("g")
	equal(s, "events removed", s.trim(100, 4, 1), 5)
	equal(s, "events removed again", s.trim(100, 4, 1), 0)
	info := s.streamInfo()
	equalList(s, "first sequences", info.First, []int64{5, 2})
	equalList(s, "last sequences", info.Last, []int64{10, 3})
	equal(s, "events", info.Events, 8)
	want := []string{"0-5", "0-6", "0-7", "0-8", "0-9", "0-10", "1-2", "1-3"}
	equalList(s, "Query", s.queryIDs(rheo.Filter{}, rheo.QueryOptions{}), want)
	equal(s, "events by time", len(s.queryIDs(rheo.Filter{}, rheo.QueryOptions{ByTime: true})), len(want))
	read, err := s.tryRead(s.store, 0, 0, 2)
	s.noError(err)
	equalList(s, "Read", idsOf(read), want[:2])
	s.checkFinished("g")
	equal(s, "events removed beyond the end", s.trim(100, 99, 99), 8)
	equalList(s, "first sequences of an empty stream", s.streamInfo().First, []int64{11, 4})
	equal(s, "sequence of the next event", s.appendTo(0, newEvent("next"))[0].Sequence, 11)
	equalList(s, "events of the group", s.finishAll("g"), []string{"next"})
	equalList(s, "events that are left", s.queryIDs(rheo.Filter{}, rheo.QueryOptions{}), []string{"next"})
}

func trimHasLimit(s *subject) {
	s.createStream(3)
	for p := range 3 {
		s.fillPartition(p, 5)
	}
	left := int64(15)
	for n := s.trim(4, 5, 2, 5); n > 0; n = s.trim(4, 5, 2, 5) {
		left -= n
		equal(s, "events", s.streamInfo().Events, left)
		if n > 4 {
			s.Fatalf("a trim of at most 4 events has removed %d", n)
		}
	}
	equalList(s, "events that are left", s.queryIDs(rheo.Filter{}, rheo.QueryOptions{}), []string{"1-3", "1-4", "1-5"})
}

func trimmedIDIsFree(s *subject) {
	s.createStream(1)
	s.appendEvents(newEvents("a", "b", "c")...)
	s.trimAll(2)
	stored, duplicates := s.appendDirectly(eventsIn(0, "a", "c")...)
	equal(s, "duplicates", duplicates, 1)
	equal(s, "sequence of the ID that was removed", stored[0].Sequence, 4)
	equal(s, "sequence of the ID that is left", stored[1].Sequence, 3)
}

func lateGroupCountsMissed(s *subject) {
	s.createStream(2, "g", "other")
	s.fillPartition(0, 10)
	s.fillPartition(1, 2)
	s.ack(s.fetchOnce("g", store.FetchRequest{Max: 1, Partitions: []int{0}})...)
	s.trimAll(4, 0)
	info := s.groupInfo("g")
	equal(s, "missed before the next fetch", info.Missed, 3)
	equal(s, "unfinished", info.Unfinished, 8)
	equal(s, "lag", info.Lag, 8)
	var got []string
	var missed, skipped int64
	for {
		deliveries, report := s.fetchReport("g", store.FetchRequest{Max: 100})
		missed += report.Missed
		skipped += report.Skipped
		if len(deliveries) == 0 && report.Skipped == 0 {
			break
		}
		got = append(got, deliveredIDs(deliveries)...)
		s.ack(deliveries...)
	}
	equal(s, "missed events that fetches have reported", missed, 3)
	equal(s, "skipped events that fetches have reported", skipped, 3)
	equalList(s, "events", sortIDs(got), sortIDs([]string{"0-5", "0-6", "0-7", "0-8", "0-9", "0-10", "1-1", "1-2"}))
	s.checkFinished("g")
	equal(s, "missed", s.groupInfo("g").Missed, 3)
	equal(s, "missed in partition 0", s.groupInfo("g").Partitions[0].Missed, 3)
	s.trimAll(10, 2)
	equal(s, "missed if everything was removed", s.groupInfo("other").Missed, 12)
	equal(s, "events of a group that has missed everything", len(s.finishAll("other")), 0)
	s.checkFinished("other")
	equal(s, "missed by a group that has missed everything", s.groupInfo("other").Missed, 12)
}

func groupsBeginWithFirstEvent(s *subject) {
	s.createStream(1, "old")
	s.fillPartition(0, 6)
	s.finishAll("old")
	s.trimAll(4)
	s.createGroup("new", rheo.GroupConfig{})
	s.seek("old", rheo.Beginning)
	for _, group := range []string{"new", "old"} {
		equal(s, "unfinished events of group "+group, s.groupInfo(group).Unfinished, 2)
		equalList(s, "events of group "+group, s.finishAll(group), []string{"0-5", "0-6"})
		equal(s, "events that group "+group+" has missed", s.groupInfo(group).Missed, 0)
	}
	equal(s, "events replayed", s.replay("old", sequencesFrom(1)), 2)
}

// A replay can reopen a finished event after a trim has been planned, so Store.Trim itself must retain every pending
// event.
func groupKeepsBegunEvents(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 6)
	s.ack(s.fetchNext("g", 1)...)
	s.replay("g", rheo.Filter{IDs: []string{"0-1"}})
	d := s.fetchNext("g", 1, 2, 3, 4)
	s.retry("failed", 0, d[0])
	s.trimAll(6)
	s.ack(d[1])
	s.retry("failed", 0, d[2])
	s.reject("broken", d[3])
	equal(s, "dead letter", s.checkDeadLetters("g", 4)[0].ID, "0-4")
	equalList(s, "events that come again", s.finishAll("g"), []string{"0-1", "0-3"})
	equal(s, "unfinished events", s.groupInfo("g").Unfinished, 0)
	equal(s, "missed events", s.groupInfo("g").Missed, 2)
}

func deadLetterKeepsEvent(s *subject) {
	s.createStream(1, "g", "other")
	payload := `{"total": 12}`
	s.appendTo(0, newEvent("first"), rheo.Event{
		ID: "bad", Key: "alice", Type: "order", Payload: []byte(payload), Metadata: map[string]string{"source": "test"},
	}, newEvent("last"))
	s.finishAll("other")
	checkEvent := func(what string, e *rheo.Event) {
		s.Helper()
		equal(s, what, fmt.Sprintf("%s %s %s %d %v", e.ID, e.Key, e.Type, e.Sequence, e.Metadata), "bad alice order 2 map[source:test]")
		s.checkJSON(e.Payload, payload)
	}
	d := s.fetchNext("g", 1, 2, 3)
	s.ack(d[0], d[2])
	s.reject("no card", d[1])
	s.trimAll(3)
	for round := range 3 {
		letter := s.checkDeadLetters("g", 2)[0]
		checkEvent("dead letter", &letter.Event)
		equal(s, "events in the log", len(s.queryIDs(rheo.Filter{}, rheo.QueryOptions{})), 0)
		equal(s, "redriven", s.redrive("g", letter), 1)
		s.trimAll(3) // must not drop the redriven event's retained copy
		d = s.fetchNext("g", 2)
		checkEvent("delivery", &d[0].Event)
		s.retry("still no card", 0, d[0])
		d = s.fetchNext("g", 2)
		checkEvent("second delivery", &d[0].Event)
		if round < 2 {
			s.reject("no card", d[0])
		}
	}
	s.ack(d[0])
	s.checkFinished("g")
	s.trimAll(3)
	read, err := s.tryRead(s.store, 0, 0, 10)
	s.noError(err)
	equal(s, "events that are left", len(read), 0)
}

func (s *subject) ensureConfig(c rheo.StreamConfig) {
	s.Helper()
	_, err := newOperator(s.store).EnsureStream(s.Context(), s.stream.Name(), &c)
	s.noError(err)
}

func (s *subject) trimStream() int64 {
	s.Helper()
	n, err := s.stream.Trim(s.Context())
	s.noError(err)
	return n
}

func streamKeepsLimits(s *subject) {
	s.createStream(2, "fast", "slow")
	now := time.Now()
	for p, count := range []int{8, 4} {
		for i := range count {
			e := newEvent(idAt(p, int64(i+1)))
			e.Timestamp = now.Add(time.Duration(i-5) * time.Hour)
			s.appendTo(p, e)
		}
	}
	equal(s, "events removed without limits", s.trimStream(), 0)
	s.ensureConfig(rheo.StreamConfig{MaxEvents: 6})
	s.finishAll("fast")
	equal(s, "events removed that a group needs", s.trimStream(), 0)
	info := s.streamInfo()
	equal(s, "events that a group holds back", fmt.Sprint(info.Overdue, " ", info.HeldBy), "6 slow")
	s.ack(s.fetchOnce("slow", store.FetchRequest{Max: 2, Partitions: []int{0}})...)
	equal(s, "events removed that all groups have finished", s.trimStream(), 2)
	s.finishAll("slow")
	equal(s, "events removed until the stream fits", s.trimStream(), 4)
	equalList(s, "first sequences: the longest partitions lose events", s.streamInfo().First, []int64{6, 2})
	equal(s, "events that a group holds back in the end", s.streamInfo().Overdue, 0)

	s.ensureConfig(rheo.StreamConfig{MaxEvents: -1, MaxAge: 150 * time.Minute}) // events 1 to 3 are older
	equal(s, "old events removed", s.trimStream(), 2)
	equalList(s, "first sequences after old events were removed", s.streamInfo().First, []int64{6, 4})
	s.ensureConfig(rheo.StreamConfig{MaxAge: -1})
	equal(s, "configuration without limits", s.streamInfo().Config, rheo.StreamConfig{Partitions: 2})
}

func futureStopsNothing(s *subject) {
	s.createStream(1)
	const year = 365 * 24 * time.Hour
	for i, age := range []time.Duration{-year, year, -year, year, -year, 0, year} {
		s.appendTo(0, rheo.Event{ID: fmt.Sprint("e", i+1), Timestamp: time.Now().Add(-age)})
	}
	s.ensureConfig(rheo.StreamConfig{MaxAge: time.Hour})
	equal(s, "events removed", s.trimStream(), 4)
	equal(s, "events removed again", s.trimStream(), 0)
	equalList(s, "events", s.queryIDs(rheo.Filter{}, rheo.QueryOptions{}), []string{"e5", "e6", "e7"})
}

func abandonedGroupHoldsNothing(s *subject) {
	s.createStream(1, "alive", "abandoned")
	s.fillPartition(0, 5)
	s.ensureConfig(rheo.StreamConfig{MaxEvents: 1, AbandonedAfter: time.Hour})
	s.finishAll("alive")
	s.clock.Advance(59 * time.Minute)
	equal(s, "events removed before the time is over", s.trimStream(), 0)
	s.checkTime("idle time", time.Time{}.Add(s.groupInfo("abandoned").Idle), time.Time{}.Add(59*time.Minute))
	name := s.stream.Name()
	s.noError(s.store.KeepAlive(s.Context(), []store.GroupName{
		{Stream: name, Group: "alive"}, {Stream: name, Group: "none"}, {Stream: "none", Group: "alive"}, {Stream: name, Group: "abandoned"},
	}))
	s.clock.Advance(59 * time.Minute)
	equal(s, "events removed an hour after the group had a consumer", s.trimStream(), 0)
	s.noError(s.store.KeepAlive(s.Context(), []store.GroupName{{Stream: name, Group: "alive"}}))
	s.clock.Advance(2 * time.Minute)
	equal(s, "events removed", s.trimStream(), 4)
	equal(s, "events that the abandoned group has missed", s.groupInfo("abandoned").Missed, 4)
	equalList(s, "events of the abandoned group", s.finishAll("abandoned"), []string{"0-5"})
}

func trimWhileWorking(s *subject) {
	s.createStream(2, "g")
	s.ensureConfig(rheo.StreamConfig{MaxEvents: 10})
	const (
		writers  = 3
		trimmers = 2
	)
	each := max(s.scaleCount(100), 20) // fewer would leave nothing to trim
	var got []string
	s.runTogether(writers+trimmers+1, func(i int) error {
		switch {
		case i < writers:
			for n := range each {
				if _, err := s.stream.Append(s.Context(), newEvent(fmt.Sprint(i, "-", n))); err != nil {
					return err
				}
			}
			return nil
		case i < writers+trimmers:
			for range each / 4 {
				if _, err := newClient(s.store).Stream(s.stream.Name()).Trim(s.Context()); err != nil {
					return err
				}
			}
			return nil
		}
		for len(got) < writers*each {
			deliveries, err := s.tryFetch(s.store, "g", store.FetchRequest{Max: 20})
			if err != nil {
				return err
			}
			got = append(got, deliveredIDs(deliveries)...)
			if err := s.tryAck(s.store, deliveries...); err != nil {
				return err
			}
		}
		return nil
	})
	s.checkEachOnce("events", got, nil)
	equal(s, "events that the group has missed", s.groupInfo("g").Missed, 0)
	s.trimStream()
	equal(s, "events that are left", s.streamInfo().Events, 10)
}

func retentionAfterRestart(s *subject) {
	s.createStream(1, "g", "late")
	s.fillPartition(0, 6)
	config := rheo.StreamConfig{Partitions: 1, MaxAge: 90 * time.Minute, MaxEvents: 1_000_000, AbandonedAfter: time.Hour}
	s.ensureConfig(config)
	d := s.fetchNext("g", 1, 2, 3, 4, 5, 6)
	s.reject("broken", d[1], d[3])
	s.ack(d[0], d[2], d[4], d[5])
	s.trimAll(5)
	s.redrive("g", s.deadLetters("g")[1])
	s.reopenStore()
	equal(s, "configuration", s.streamInfo().Config, config)
	equalList(s, "first sequence", s.streamInfo().First, []int64{5 + 1})
	equal(s, "dead letter", s.checkDeadLetters("g", 2)[0].ID, "0-2")
	equalList(s, "redriven event", s.finishAll("g"), []string{"0-4"})
	equalList(s, "events of a late group", s.finishAll("late"), []string{"0-6"})
	s.reopenStore()
	equal(s, "events that the late group has missed", s.groupInfo("late").Missed, 5)
	equal(s, "sequence of the next event", s.appendTo(0, newEvent("next"))[0].Sequence, 7)
}
