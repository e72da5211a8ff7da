package storetest

import (
	"math"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases delete events directly in the database, bypassing the store. Groups and readers must continue past the
// gaps, and groups must count the loss.

func missingCases() []testCase {
	return addNeed(removableRows, []testCase{
		{name: "a group skips events that are missing", run: groupSkipsMissing},
		{name: "events that somebody has deleted count as missed", run: deletedEventsAreMissed},
		{name: "created again in an emptied database: readers end", needs: []ability{emptiable, identities}, run: afterEmptying(readersEnd)},
		{
			name:    "created again in an emptied database: each call finds the new stream",
			isLarge: true, needs: []ability{emptiable, identities}, run: afterEmptying(callsFindNewStream),
		},
		{name: "a replay delivers what is left", run: replaySkipsMissing},
		{name: "an event that is missing when it is due again is finished", run: missingRetryIsFinished},
		{name: "queries, reads and pending events leave out missing events", run: readersSkipMissing},
		{name: "the last event of a partition can be missing", run: lastEventIsMissing},
		{name: "a dead letter without its event can be discarded", run: deadLetterWithoutEvent},
		{name: "a warning says that somebody has deleted events", run: warnOfDeleted},
	})
}

func (s *subject) removeRows(partition int, sequences ...int64) {
	s.Helper()
	s.config.RemoveRows(s.T, s.store, s.stream.Name(), partition, sequences)
}

func (s *subject) checkFinished(group string) {
	s.Helper()
	info := s.groupInfo(group)
	if info.Lag != 0 || info.Unfinished != 0 || info.DeadLetters != 0 {
		s.Fatalf("group %s has not finished everything: %+v", group, info)
	}
}

func groupSkipsMissing(s *subject) {
	s.createStream(2, "g")
	s.createGroup("ordered", rheo.GroupConfig{Ordering: rheo.OrderingPartition})
	s.fillPartition(0, 10)
	s.fillPartition(1, 3)
	s.removeRows(0, 1, 2, 5, 10)
	want := []string{"0-3", "0-4", "0-6", "0-7", "0-8", "0-9", "1-1", "1-2", "1-3"}
	for _, group := range []string{"g", "ordered"} {
		equalList(s, "events of group "+group, sortIDs(s.finishAll(group)), want)
		s.checkFinished(group)
	}
}

// Of the two deleted events, one is new and one is waiting for a retry. The erased event must not count as missed.
func deletedEventsAreMissed(s *subject) {
	s.createStream(1, "none")
	s.createGroup("key", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	s.fillPartition(0, 6)
	groups := []string{"none", "key"}
	for _, group := range groups {
		s.retry("failed", 0, s.fetchNext(group, 1)...)
	}
	_, err := s.stream.Erase(s.Context(), rheo.Filter{IDs: []string{"0-3"}})
	s.noError(err)
	s.removeRows(0, 1, 5)
	for _, group := range groups {
		var ids []string
		var missed, deleted int64
		for {
			deliveries, report := s.fetchReport(group, store.FetchRequest{Max: 10})
			if len(deliveries) == 0 && report.Skipped == 0 {
				break
			}
			ids = append(ids, deliveredIDs(deliveries)...)
			missed += report.Missed
			deleted += report.Deleted
			s.ack(deliveries...)
		}
		equalList(s, "events of "+group, ids, []string{"0-2", "0-4", "0-6"})
		equalList(s, "missed and deleted in the reports, and missed in the group", []int64{missed, deleted, s.groupInfo(group).Missed}, []int64{2, 2, 2})
	}
}

// After someone has deleted a customer's events, a replay must deliver the remaining events rather than dead-letter
// them.
func replaySkipsMissing(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(0, 6)
	s.fillPartition(1, 6)
	s.finishAll("g")
	s.removeRows(0, 2, 3)
	s.removeRows(1, 6)
	equal(s, "events replayed", s.replay("g", sequencesFrom(1)), 9)
	equalList(s, "events", sortIDs(s.finishAll("g")), []string{"0-1", "0-4", "0-5", "0-6", "1-1", "1-2", "1-3", "1-4", "1-5"})
	s.repair("g", store.Replay, map[int][]store.Range{0: {{From: 1, To: 6}}})
	equalList(s, "events of a range that has gaps", s.finishAll("g"), []string{"0-1", "0-4", "0-5", "0-6"})
	s.checkFinished("g")
}

func missingRetryIsFinished(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	d := s.fetchNext("g", 1, 2, 3)
	s.retry("failed", time.Minute, d[0], d[1])
	s.removeRows(0, 2, 3)
	s.ack(d[2]) // a deleted event that is in flight can still be acknowledged
	s.clock.Advance(time.Hour)
	equalList(s, "events that come again", s.finishAll("g"), []string{"0-1"})
	s.checkFinished("g")
}

func readersSkipMissing(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 6)
	s.retry("failed", 0, s.fetchNext("g", 1, 2, 3)...)
	s.removeRows(0, 2, 5)
	want := []string{"0-1", "0-3", "0-4", "0-6"}
	equalList(s, "Query", s.queryIDs(rheo.Filter{}, rheo.QueryOptions{}), want)
	equalList(s, "Query for IDs", s.queryIDs(rheo.Filter{IDs: []string{"0-1", "0-2"}}, rheo.QueryOptions{}), want[:1])
	equal(s, "events found by time", len(s.queryIDs(rheo.Filter{}, rheo.QueryOptions{ByTime: true, Descending: true})), len(want))
	read, err := s.tryRead(s.store, 0, 0, 3)
	s.noError(err)
	equalList(s, "Read", idsOf(read), want[:3])
	s.checkPending("without the missing one", `0-1 1 "failed" ""`, `0-3 1 "failed" ""`)
}

func lastEventIsMissing(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 4)
	s.removeRows(0, 3, 4)
	equalList(s, "last sequence", s.streamInfo().Last, []int64{4})
	equalList(s, "events", s.finishAll("g"), []string{"0-1", "0-2"})
	s.checkFinished("g")
	equal(s, "sequence of the next event", s.appendTo(0, newEvent("next"))[0].Sequence, 5)
	equalList(s, "next event", s.finishAll("g"), []string{"next"})
}

func deadLetterWithoutEvent(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(1, 4)
	s.reject("broken", s.fetchEvents("g", 4)...)
	s.removeRows(1, 2, 4)
	letters := s.deadLetters("g")
	equal(s, "dead letters", len(letters), 4)
	for i, letter := range letters {
		equal(s, "partition", letter.Partition, 1)
		equal(s, "sequence", letter.Sequence, int64(i+1))
		equal(s, "reason", letter.Reason, "broken")
		equal(s, "has its payload", letter.Payload != nil, i%2 == 0)
	}
	n, err := s.stream.Group("g").Discard(s.Context(), letters[1])
	s.noError(err)
	equal(s, "discarded", n, 1)
	equal(s, "redriven", s.redrive("g", s.deadLetters("g")...), 3)
	equalList(s, "events", s.finishAll("g"), []string{"1-1", "1-3"})
	s.checkFinished("g")
}

// trim removes up to limit events, through the given sequence in each partition, and returns how many it removed.
func (s *subject) trim(limit int64, through ...int64) int64 {
	s.Helper()
	n, err := s.store.Trim(s.Context(), store.TrimRequest{Stream: s.stream.Name(), Through: through, Limit: limit})
	s.noError(err)
	return n
}

func (s *subject) trimAll(through ...int64) {
	s.Helper()
	s.trim(math.MaxInt32, through...)
}
