package storetest

import (
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A scheduled event is either cancelled or appended exactly once, even if the two race, and it is never appended early.

func scheduleCases() []testCase {
	return addNeed(scheduler, []testCase{
		{name: "a scheduled event is appended once, and never early", run: scheduledIsNeverEarly},
		{name: "a scheduled event keeps its content", run: scheduledKeepsContent},
		{name: "scheduled events are listed and appended in the order of their times", run: scheduledKeepOrder},
		{name: "a page of scheduled events is bounded in bytes", run: scheduledPageIsBounded},
		{name: "a name that is scheduled again replaces the waiting event", run: scheduledIsReplaced},
		{name: "an event that was replaced or cancelled after it was read is not scheduled any more", run: scheduledChangesDuringMove},
		{name: "any subset of the scheduled events can be replaced after they were read", run: scheduledSubsetsAreReplaced},
		{name: "pages of scheduled events skip none if the partitions are due one after the other", run: scheduledPagesOfUnevenPartitions},
		{name: "an event that is scheduled between two that are being appended is not lost", run: scheduledBetweenMoved},
		{name: "an ID that is scheduled twice is appended once", run: scheduledTwice},
		{name: "a scheduled event whose ID is taken holds up no other", run: scheduledIDIsTaken},
		{name: "a scheduled event is either cancelled or appended", run: func(s *subject) { cancelRacesAppend(s, s.stream) }},
		{name: "a scheduled event waits behind an earlier event of its key", run: scheduledWaitsForKey},
		{name: "Erase removes scheduled events", run: scheduledAreErased},
		{name: "Erase removes many scheduled events of one key", isLarge: true, run: eraseReachesAllScheduled},
		{name: "scheduled events end with their stream", run: scheduledEndWithStream},
		{name: "other streams keep their scheduled events", run: scheduleSparesSiblings},
		{name: "Repeat gives each key an event at each time, once", run: repeatForEachKey},
		{name: "Repeat warns if its waiting event was cancelled", run: warnOfCancelledRepeat},
		{name: "Repeat warns if it is later than retention", run: warnOfSkippedTimes},
		{name: "Repeat warns if the database has lost its events", needs: []ability{restorable}, run: warnOfLostTimes},
		{name: "a warning says that a scheduled event was dropped", run: warnOfDroppedScheduled},
		{name: "a warning says so also if no other event is due", run: warnOfOnlyDroppedScheduled},
	})
}

func durableScheduleCase() testCase {
	return testCase{name: "scheduled events last over a restart", needs: []ability{durable, scheduler}, run: scheduledAfterRestart}
}

func sharedScheduleCase() testCase {
	return testCase{name: "processes cancel or append a scheduled event, never both", needs: []ability{shared, scheduler}, run: func(s *subject) {
		cancelRacesAppend(s, newClient(s.joinStore()).Stream(s.stream.Name()))
	}}
}

func scheduleTxCases() []testCase {
	return addNeed(transactions, addNeed(scheduler, []testCase{
		{name: "an event is scheduled if the transaction commits", run: scheduleInTransaction},
		{name: "a scheduled event is cancelled if the transaction commits", run: cancelInTransaction},
		{name: "an open transaction holds up only the scheduled events that it has changed", run: openTransactionHoldsFew},
	}))
}

// timeAfter returns the store's time plus d. It truncates to milliseconds, which is the precision of some stores'
// clocks.
func (s *subject) timeAfter(d time.Duration) time.Time {
	return s.clock.Now().UTC().Truncate(time.Millisecond).Add(d)
}

// laterEvents returns events that are due after d. Their names default to their IDs.
func (s *subject) laterEvents(d time.Duration, ids ...string) []rheo.ScheduledEvent {
	events := make([]rheo.ScheduledEvent, len(ids))
	for i, id := range ids {
		events[i] = rheo.ScheduledEvent{At: s.timeAfter(d), Event: newEvent(id)}
	}
	return events
}

func (s *subject) schedule(events ...rheo.ScheduledEvent) []rheo.ScheduledEvent {
	s.Helper()
	scheduled, err := s.stream.Schedule(s.Context(), events...)
	s.noError(err)
	return scheduled
}

func (s *subject) cancel(key, name string) bool {
	s.Helper()
	cancelled, err := s.stream.Cancel(s.Context(), key, name)
	s.noError(err)
	return cancelled
}

// appendDueAfter advances the clock, appends the events that are due, and returns their number.
func (s *subject) appendDueAfter(d time.Duration) int {
	s.Helper()
	s.clock.Advance(d)
	n, err := s.stream.AppendDue(s.Context())
	s.noError(err)
	return n
}

func (s *subject) listScheduled() []rheo.ScheduledEvent {
	s.Helper()
	events, err := rheo.Collect(s.stream.Scheduled(s.Context(), rheo.Filter{}))
	s.noError(err)
	return events
}

func (s *subject) checkScheduled(ids ...string) {
	s.Helper()
	var got []string
	for _, e := range s.listScheduled() {
		got = append(got, e.ID)
	}
	equalList(s, "scheduled events", got, ids)
	equal(s, "number of scheduled events", s.scheduleInfo().Waiting, int64(len(ids)))
}

func (s *subject) scheduleInfo() rheo.ScheduleInfo {
	s.Helper()
	info, err := s.stream.ScheduleInfo(s.Context())
	s.noError(err)
	return info
}

func scheduledIsNeverEarly(s *subject) {
	s.createStream(3, "g")
	equal(s, "info without events", s.scheduleInfo(), rheo.ScheduleInfo{})
	at := s.schedule(s.laterEvents(72*time.Hour, "a")...)[0].At
	equal(s, "events appended a millisecond too early", s.appendDueAfter(72*time.Hour-time.Millisecond), 0)
	equal(s, "info before its time", s.scheduleInfo(), rheo.ScheduleInfo{Waiting: 1, Next: at})
	equal(s, "events in the stream", s.streamInfo().Events, 0)
	equal(s, "lag", s.groupLag("g"), 0)
	s.clock.Advance(time.Minute + time.Millisecond)
	equal(s, "lateness", s.scheduleInfo().Late.Round(time.Second), time.Minute)
	equal(s, "events appended", s.appendDueAfter(0), 1)
	equal(s, "events appended again", s.appendDueAfter(0), 0)
	s.checkScheduled()
	equal(s, "cancelled after it was appended", s.cancel("", "a"), false)
	equalList(s, "events of the group", s.finishAll("g"), []string{"a"})

	s.schedule(s.laterEvents(time.Second, "on time")...)
	s.schedule(rheo.ScheduledEvent{At: time.Unix(0, 0), Event: newEvent("past")})
	equal(s, "events appended at their time, or long after", s.appendDueAfter(time.Second), 2)
}

func scheduledKeepsContent(s *subject) {
	s.createStream(4)
	happened := time.Date(1969, 7, 20, 20, 17, 40, 123_456_000, time.UTC)
	full := rheo.ScheduledEvent{At: s.timeAfter(time.Hour + time.Microsecond), Name: strings.Repeat("ñ", store.MaxNameBytes/2), Event: rheo.Event{
		ID: "full", Key: strings.Repeat("🔑", store.MaxKeyBytes/4), Type: "a.b", Timestamp: happened,
		Metadata: map[string]string{"a.b": `"ü"`}, Payload: []byte(`[12345678901234567890]`),
	}}
	s.schedule(full, rheo.ScheduledEvent{At: s.timeAfter(2 * time.Hour), Event: rheo.Event{ID: "bare"}})
	listed := s.listScheduled()
	full.Stream = s.stream.Name()
	full.Version = listed[0].Version
	var err error
	full.Partition, err = s.stream.PartitionOf(s.Context(), full.Key)
	s.noError(err)
	equal(s, "the listed event", string(rheo.JSON(listed[0])), string(rheo.JSON(full)))
	equal(s, "the default name", listed[1].Name, "bare")
	equal(s, "a waiting event has no timestamp", listed[1].Timestamp.IsZero(), true)

	equal(s, "events appended", s.appendDueAfter(3*time.Hour), 2)
	logged, err := rheo.Collect(s.stream.Query(s.Context(), rheo.Filter{}, &rheo.QueryOptions{ByTime: true}))
	s.noError(err)
	full.Sequence = logged[0].Sequence
	equal(s, "the appended event", string(rheo.JSON(logged[0])), string(rheo.JSON(full.Event)))
	s.checkTime("the default timestamp", logged[1].Timestamp, s.clock.Now())
	equal(s, "the default payload", string(logged[1].Payload), "null")
}

func scheduledKeepOrder(s *subject) {
	s.createStream(3)
	const n = 1100 // more than a page
	events := make([]rheo.ScheduledEvent, n)
	ids := make([]string, n)
	byKey := make(map[string][]string)
	for i := range n { // the second half is due an hour before the first
		events[i] = s.laterEvents(time.Duration(2-i/(n/2))*time.Hour, fmt.Sprint("e", n-i))[0]
		events[i].Key = fmt.Sprint("k", i%5)
	}
	for i := range n {
		e := &events[(i+n/2)%n]
		ids[i] = e.ID
		byKey[e.Key] = append(byKey[e.Key], e.ID)
	}
	s.schedule(events...)
	s.checkScheduled(ids...)
	equal(s, "events appended", s.appendDueAfter(2*time.Hour), n)
	for key, want := range byKey {
		equalList(s, "events of "+key, s.queryIDs(rheo.Filter{Keys: []string{key}}, rheo.QueryOptions{}), want)
	}
}

func scheduledPageIsBounded(s *subject) {
	s.createStream(3)
	events := s.laterEvents(time.Hour, "a", "b", "c", "d", "e", "f")
	for i := range events {
		events[i].Payload = rheo.JSON(strings.Repeat("x", 1000))
	}
	s.schedule(events...)
	r := store.ScheduledRequest{Stream: s.stream.Name(), Until: s.timeAfter(time.Hour), Limit: 5}
	for bytes, most := range map[int]int{1: 1, 2500: 3, 10_000: 5} {
		r.Bytes = bytes
		page, err := s.store.(rheo.Scheduler).Scheduled(s.Context(), r)
		s.noError(err)
		if len(page) == 0 || len(page) > most {
			s.Fatalf("a page of %d bytes has %d events, want 1 to %d", bytes, len(page), most)
		}
		for i := range page {
			equal(s, "event of the page", page[i].ID, events[i].ID)
		}
	}
}

func scheduledIsReplaced(s *subject) {
	s.createStream(4)
	named := func(key, name, id string) rheo.ScheduledEvent {
		return rheo.ScheduledEvent{At: s.timeAfter(30 * time.Second), Name: name, Event: rheo.Event{ID: id, Key: key}}
	}
	s.schedule(named("p", "index", "1"), named("P", "index", "other key"), named("p", "index ", "other name"), named("", "index", "2"))
	s.clock.Advance(20 * time.Second)
	s.schedule(named("p", "index", "3"), named("", "index", "4"), named("p", "index", "5"))
	s.checkScheduled("other key", "other name", "4", "5")
	equal(s, "events appended at the first time", s.appendDueAfter(20*time.Second), 2)
	equal(s, "events appended at the second time", s.appendDueAfter(10*time.Second), 2)
	s.schedule(named("p", "index", "6"), named("", "index", "7"))
	equal(s, "cancelled with another key", s.cancel("q", "index"), false)
	equal(s, "cancelled", s.cancel("", "index"), true)
	equal(s, "cancelled again", s.cancel("", "index"), false)
	equal(s, "events appended with a name that was used before", s.appendDueAfter(time.Minute), 1)
	equalList(s, "log", sortIDs(s.allIDs()), []string{"4", "5", "6", "other key", "other name"})
}

// A process reads the due events, and then stalls before appending them.
func scheduledChangesDuringMove(s *subject) {
	s.createStream(1)
	s.schedule(s.laterEvents(0, "postponed", "cancelled", "unchanged")...)
	read := s.listScheduled()
	for i := range read {
		read[i].Timestamp = read[i].At
	}
	s.schedule(s.laterEvents(time.Hour, "postponed")...)
	equal(s, "cancelled", s.cancel("", "cancelled"), true)
	appendRead := func() int {
		n, err := s.store.(rheo.Scheduler).AppendScheduled(s.Context(), s.stream.Name(), read)
		s.noError(err)
		return n
	}
	equal(s, "events appended", appendRead(), 1)
	equalList(s, "log", s.allIDs(), []string{"unchanged"})
	equal(s, "events trimmed", s.trim(10, 1), 1)
	equal(s, "events appended after the log has forgotten the ID", appendRead(), 0)
	ids, err := s.store.(rheo.Scheduler).Unschedule(s.Context(), store.ScheduleRequest{Stream: s.stream.Name()}, read)
	s.noError(err)
	equalList(s, "events removed by their old versions", ids, nil)
	s.checkScheduled("postponed")
	equalList(s, "log in the end", s.allIDs(), nil)
}

// A store may find the events to append by their range of due times, but must remove only those that the process read.
func scheduledBetweenMoved(s *subject) {
	s.createStream(1)
	s.schedule(s.laterEvents(time.Minute, "first")...)
	s.schedule(s.laterEvents(3*time.Minute, "last")...)
	read := s.listScheduled()
	for i := range read {
		read[i].Timestamp = read[i].At
	}
	s.schedule(s.laterEvents(2*time.Minute, "between")...)
	s.clock.Advance(time.Hour)
	_, err := s.store.(rheo.Scheduler).AppendScheduled(s.Context(), s.stream.Name(), read)
	s.noError(err)
	s.appendDueAfter(time.Minute)
	equalList(s, "log", sortIDs(s.allIDs()), []string{"between", "first", "last"})
}

func scheduledTwice(s *subject) {
	s.createStream(2)
	first := s.schedule(append(s.laterEvents(time.Hour, "a"), rheo.ScheduledEvent{At: s.timeAfter(time.Hour), Event: rheo.Event{Key: "k"}})...)
	s.schedule(first...)
	s.checkScheduled("a", first[1].ID)
	equal(s, "events appended", s.appendDueAfter(time.Hour), 2)
	for _, e := range s.schedule(first...) {
		equal(s, "an event that the log has comes back with its sequence", e.Sequence != 0, true)
	}
	other := s.laterEvents(time.Hour, "new", "a")
	other[1].Type = "other"
	_, err := s.stream.Schedule(s.Context(), other...)
	s.checkError("the ID of the log with another content", err, rheo.ErrConflict)
	equal(s, "events erased", s.erase("k"), 1)
	s.schedule(first[1])
	s.checkScheduled()

	// Simulate an event that is rescheduled at the very moment it is appended.
	s.noError(s.store.(rheo.Scheduler).Schedule(s.Context(), store.ScheduleRequest{Stream: s.stream.Name()}, first))
	equal(s, "cancelled although the log has it", s.cancel("", "a"), false)
	s.appendDueAfter(0)
	s.checkScheduled()
	equalList(s, "log", s.allIDs(), []string{"a"})
}

func scheduledIDIsTaken(s *subject) {
	s.createStream(1)
	events := s.laterEvents(time.Hour, "a", "taken", "same", "b", "b", "c")
	events[4].Name = "b again"
	events[4].Type = "other"
	s.schedule(events...)
	s.appendEvents(rheo.Event{ID: "taken", Type: "other"}, newEvent("same"))
	s.appendDueAfter(time.Hour)
	s.checkScheduled()
	equalList(s, "log", s.allIDs(), []string{"taken", "same", "a", "b", "c"})
	equalList(s, "events with the other type", s.queryIDs(rheo.Filter{Types: []string{"other"}}, rheo.QueryOptions{}), []string{"taken"})
}

// cancelRacesAppend schedules events that are already due and immediately cancels them, while two goroutines keep
// calling AppendDue.
func cancelRacesAppend(s *subject, other *rheo.Stream) {
	s.createStream(2)
	const workers = 3
	kept := make([][]string, workers)
	rounds := s.scaleCount(30)
	var finished atomic.Int32
	s.runTogether(workers+2, func(w int) (err error) {
		if w >= workers {
			for err == nil && finished.Load() < workers {
				_, err = []*rheo.Stream{s.stream, other}[w-workers].AppendDue(s.Context())
			}
			return err
		}
		defer finished.Add(1)
		for round := 0; round < rounds && err == nil; round++ {
			e := s.laterEvents(0, fmt.Sprint(w, "-", round))[0]
			cancelled := false
			for i := 0; i <= round%2 && err == nil; i++ {
				_, err = s.stream.Schedule(s.Context(), e)
			}
			if err == nil {
				cancelled, err = other.Cancel(s.Context(), "", e.ID)
			}
			if !cancelled {
				kept[w] = append(kept[w], e.ID)
			}
		}
		return err
	})
	s.appendDueAfter(0)
	s.checkScheduled()
	equalList(s, "log", sortIDs(s.allIDs()), sortIDs(append(append(kept[0], kept[1]...), kept[2]...)))
}

func scheduledAreErased(s *subject) {
	s.createStream(1)
	s.appendPeople("alice", "bob")
	events := s.laterEvents(time.Hour, "a1", "b1", "a2")
	events[0].Key = "alice"
	events[1].Key = "bob"
	events[2].Key = "alice"
	s.schedule(events...)
	for _, filter := range []rheo.Filter{{Keys: []string{"carol"}}, {Before: time.Unix(1, 0)}, where("sequence", "<", 1)} {
		n, err := s.stream.Erase(s.Context(), filter)
		s.noError(err)
		equal(s, "events erased by "+string(rheo.JSON(filter)), n, 0)
	}
	equal(s, "events erased", s.erase("alice"), 3)
	s.checkScheduled("b1")
	equal(s, "events appended", s.appendDueAfter(time.Hour), 1)
	equalList(s, "log", s.allIDs(), []string{"e2", "b1"})
}

func scheduledEndWithStream(s *subject) {
	s.createStream(2)
	other, err := s.client.EnsureStream(s.Context(), "other", nil)
	s.noError(err)
	_, err = other.Schedule(s.Context(), s.laterEvents(2*time.Hour, "a")...)
	s.noError(err)
	s.schedule(s.laterEvents(time.Hour, "a", "b", "c")...)
	checkNext := func(want map[string]time.Time) {
		s.Helper()
		next, now, err := s.store.(rheo.Scheduler).NextScheduled(s.Context(), []string{"missing", "other", s.stream.Name()})
		s.noError(err)
		s.checkTime("time of the store", now, s.clock.Now())
		equal(s, "next times", fmt.Sprint(next), fmt.Sprint(want))
	}
	checkNext(map[string]time.Time{"other": s.timeAfter(2 * time.Hour), s.stream.Name(): s.timeAfter(time.Hour)})
	s.noError(s.stream.Delete(s.Context()))
	checkNext(map[string]time.Time{"other": s.timeAfter(2 * time.Hour)})
	_, err = s.stream.Schedule(s.Context(), s.laterEvents(0, "d")...)
	s.checkMissing("Schedule", err, "stream")
	_, err = s.stream.ScheduleInfo(s.Context())
	s.checkMissing("ScheduleInfo", err, "stream")
	_, err = rheo.Collect(s.stream.Scheduled(s.Context(), rheo.Filter{}))
	s.checkMissing("Scheduled", err, "stream")
	s.createStream(2)
	s.checkScheduled()
	equal(s, "events appended to a new stream with the name", s.appendDueAfter(time.Hour), 0)

	// The client has cached a count of two partitions when another client re-creates the stream with seven.
	s.schedule(s.laterEvents(time.Hour, "d")...)
	s.noError(newClient(s.store).Stream(s.stream.Name()).Delete(s.Context()))
	again, err := newClient(s.store).EnsureStream(s.Context(), s.stream.Name(), &rheo.StreamConfig{Partitions: 7})
	s.noError(err)
	for _, e := range s.schedule(s.laterEvents(time.Hour, "e", "f", "g")...) {
		partition, err := again.PartitionOf(s.Context(), e.ID)
		s.noError(err)
		equal(s, "partition in the new stream", e.Partition, partition)
	}
	s.checkScheduled("e", "f", "g")
}

// timeList is a finite [rheo.Recurrence].
type timeList []time.Time

// Next implements [rheo.Recurrence].
func (l timeList) Next(t time.Time) time.Time {
	for _, next := range l {
		if next.After(t) {
			return next
		}
	}
	return time.Time{}
}

func repeatForEachKey(s *subject) {
	s.createStream(2) // fewer partitions than keys
	keys := []string{"", "alice", "Alice", "bob\n", strings.Repeat("🔑", store.MaxKeyBytes/4)}
	name := strings.Repeat("ñ", 110)
	times := timeList{s.timeAfter(50 * time.Millisecond), s.timeAfter(100 * time.Millisecond)}
	repeats := 2 * len(keys)
	var ended atomic.Int32
	s.runTogether(repeats+1, func(i int) error {
		if i < repeats {
			defer ended.Add(1)
			return s.stream.Repeat(s.Context(), name, times, rheo.Event{Key: keys[i%len(keys)]})
		}
		defer s.clock.Advance(time.Second)
		for ended.Load() == 0 { // wait until every key has a running Repeat
			info, err := s.stream.ScheduleInfo(s.Context())
			if err != nil || info.Waiting == int64(len(keys)) {
				return err
			}
		}
		return nil
	})
	s.appendDueAfter(0)
	s.checkScheduled()
	logged, err := rheo.Collect(s.stream.Query(s.Context(), rheo.Filter{}, nil))
	s.noError(err)
	byKey := make(map[string]timeList)
	for i := range logged {
		byKey[logged[i].Key] = append(byKey[logged[i].Key], logged[i].Timestamp)
	}
	for i, key := range keys {
		equal(s, fmt.Sprint("times of key ", i), fmt.Sprint(byKey[key]), fmt.Sprint(times))
	}
}

func scheduledAfterRestart(s *subject) {
	s.createStream(2)
	s.schedule(s.laterEvents(time.Hour, "appended")...)
	s.schedule(s.laterEvents(2*time.Hour, "cancelled", "waits")...)
	equal(s, "cancelled", s.cancel("", "cancelled"), true)
	equal(s, "events appended", s.appendDueAfter(time.Hour), 1)
	s.reopenStore()
	s.checkScheduled("waits")
	equal(s, "events appended after the restart", s.appendDueAfter(time.Hour), 1)
	equalList(s, "log", sortIDs(s.allIDs()), []string{"appended", "waits"})
}

func scheduleInTransaction(s *subject) {
	s.createStream(1)
	s.appendEvents(newEvent("logged"))
	rolledBack := s.beginTx()
	s.noError(s.stream.ScheduleTx(s.Context(), rolledBack.Tx, s.laterEvents(0, "rolled back")...))
	equal(s, "events appended before the rollback", s.appendDueAfter(0), 0)
	s.noError(rolledBack.Rollback())

	committed := s.beginTx()
	s.noError(s.stream.ScheduleTx(s.Context(), committed.Tx, s.laterEvents(0, "a", "logged", "b")...))
	s.noError(s.stream.ScheduleTx(s.Context(), committed.Tx, s.laterEvents(time.Hour, "a")...))
	conflicting := rheo.ScheduledEvent{At: s.timeAfter(0), Event: rheo.Event{ID: "logged"}}
	s.checkError("the ID of the log with another content", s.stream.ScheduleTx(s.Context(), committed.Tx, conflicting), rheo.ErrConflict)
	s.appendTx(committed, "now")
	s.checkScheduled()
	s.noError(committed.Commit())
	s.checkScheduled("b", "a")
	equal(s, "events appended", s.appendDueAfter(time.Hour), 2)
	equalList(s, "log", s.allIDs(), []string{"logged", "now", "b", "a"})
}

func cancelInTransaction(s *subject) {
	s.createStream(1)
	s.schedule(s.laterEvents(0, "appended")...)
	s.appendDueAfter(0)
	s.schedule(s.laterEvents(time.Hour, "kept", "cancelled")...)
	cancelTx := func(tx Transaction, name string) bool {
		cancelled, err := s.stream.CancelTx(s.Context(), tx.Tx, "", name)
		s.noError(err)
		return cancelled
	}
	rolledBack := s.beginTx()
	equal(s, "cancelled before the rollback", cancelTx(rolledBack, "kept"), true)
	s.noError(rolledBack.Rollback())

	committed := s.beginTx()
	equal(s, "cancelled after it was appended", cancelTx(committed, "appended"), false)
	equal(s, "cancelled", cancelTx(committed, "cancelled"), true)
	s.checkScheduled("kept", "cancelled")
	s.clock.Advance(time.Hour)
	s.runTogether(2, func(i int) error { // the events became due while the transaction was open
		if i == 0 {
			_, err := s.stream.AppendDue(s.Context())
			return err
		}
		return committed.Commit()
	})
	s.appendDueAfter(0)
	equalList(s, "log", s.allIDs(), []string{"appended", "kept"})
}

func openTransactionHoldsFew(s *subject) {
	s.createStream(1)
	if s.config.OneWriter {
		return
	}
	s.schedule(s.laterEvents(time.Hour, "later")...)
	first := s.beginTx()
	second := s.beginTx()
	for i, tx := range []Transaction{first, second} { // both names fall into one index gap, so a gap lock would block
		cancelled, err := s.stream.CancelTx(s.Context(), tx.Tx, "", fmt.Sprint("missing ", i))
		s.noError(err)
		equal(s, "cancelled", cancelled, false)
	}
	s.noError(s.stream.ScheduleTx(s.Context(), first.Tx, s.laterEvents(0, "first")...))
	s.noError(s.stream.ScheduleTx(s.Context(), second.Tx, s.laterEvents(0, "second")...))
	s.schedule(s.laterEvents(0, "third")...)
	s.noError(second.Commit())
	equal(s, "events appended while a transaction is open", s.appendDueAfter(0), 2)
	s.noError(first.Commit())
	s.checkScheduled("first", "later")
}

func scheduledWaitsForKey(s *subject) {
	s.createKeyed("a")
	s.retry("down", 2*time.Hour, s.fetchUpTo(1, 1)...)
	events := s.laterEvents(time.Hour, "of a", "of b")
	events[0].Key = "a"
	events[1].Key = "b"
	s.schedule(events...)
	equal(s, "due events", s.appendDueAfter(time.Hour), 2)
	equalList(s, "events while the key waits", s.finishAll("g"), []string{"of b"})
	s.clock.Advance(2 * time.Hour)
	equalList(s, "events afterwards", s.finishAll("g"), []string{"0-1", "of a"})
}
