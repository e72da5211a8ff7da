package cutoff

import (
	"context"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// This file lists the calls that Run interrupts. To test another call, add an entry to calls.

// A call is an operation that needs more than one write on at least one store.
type call struct {
	name        string
	beginsEmpty bool // the stream doesn't exist before the call
	isLarge     bool // see Config.WithLargeCalls
	// isComposed marks a call that package rheo or rheocopy composes of others in this list, in the same way on every
	// store. A store on a server runs it only in the long tier.
	isComposed bool
	// hasFewWaiting makes the setup cheaper by leaving out most of its waiting events.
	hasFewWaiting bool
	// changesSettings makes the other process consume events before it reads the group's state, because that read would
	// refresh any stale cache.
	changesSettings bool
	// isLong marks a call that takes hundreds of commands on a server, where only -cutoff.all tries every one.
	isLong bool
	// runsAlone marks a call that refuses to run concurrently with itself.
	runsAlone bool
	// checkCut checks the state after an interruption, before the call is repeated. If it is set, Run also drops the
	// replies to all commands after the first write. Optional.
	checkCut func(s *setup, where string)
	// describe reports changes that setup.describe doesn't show. Optional.
	describe func(s *setup) []string
	// prepare adds to the setup. Optional.
	prepare func(s *setup)
	// run makes the call. It must be safe to repeat.
	run func(ctx context.Context, s *setup, by process) error
	// compete is what the other process does during the call, and must give the same result whichever of the two comes
	// first. The default renews a lease.
	compete func(ctx context.Context, s *setup) error
}

var calls = []call{
	{name: "create a stream", beginsEmpty: true, run: createStream},
	{name: "change a stream", run: changeStream},
	{name: "create a group", run: createGroup},
	{name: "change a group", changesSettings: true, run: changeGroup},
	{name: "set the ordering", changesSettings: true, run: setOrdering},
	{name: "pause", run: pause},
	{name: "resume", isComposed: true, prepare: pauseAndThrottle, run: resume},
	{name: "pause a key", isComposed: true, run: pauseKey},
	{name: "resume a key", isComposed: true, prepare: pausePerson, run: resumeKey},
	{name: "append", run: appendToBoth, compete: appendBeside},
	{name: "settle", prepare: leaseEverything, run: settleHeld},
	{name: "seek", run: seek},
	{name: "replay", run: replay},
	{name: "redrive", run: repair(store.Redrive)},
	{name: "discard", run: repair(store.Discard)},
	{name: "retry now", run: repair(store.RetryNow)},
	{name: "give up", run: repair(store.GiveUp)},
	{name: "give up in flight", isComposed: true, run: giveUpHeld, describe: describeHeld},
	{name: "schedule", prepare: scheduleSome, run: scheduleMore},
	{name: "cancel", prepare: scheduleSome, run: cancelOne},
	{name: "append due events", prepare: scheduleSome, run: appendDue, compete: cancelLater},
	{name: "trim", prepare: limitEvents, run: trim, compete: trimNothing},
	{name: "erase", prepare: spreadPerson, run: erase, compete: rejectPerson},
	{name: "delete a group", prepare: pausePerson, run: deleteGroup},
	{name: "delete a stream", prepare: addAllRecords, run: deleteStream},
	{name: "copy", isComposed: true, beginsEmpty: true, isLong: true, runsAlone: true, prepare: fillSource, run: copySource},
	{name: "import", isComposed: true, prepare: exportSource, run: importSource, checkCut: checkStandIns},

	{name: "trim many", isLarge: true, prepare: finishMany, run: trim},
	{name: "erase many", isLarge: true, prepare: appendMany, run: erase},
	{name: "erase many keys", isLarge: true, run: eraseManyKeys},
	{name: "erase a key without events", isLarge: true, prepare: nameStranger, run: eraseStranger},
	{name: "erase an event of a paused key", isLarge: true, prepare: pausePerson, run: eraseOne},
	{name: "redrive many", isLarge: true, prepare: rejectMany, run: redriveListed},
	{name: "append many due events", isLarge: true, prepare: scheduleMany, run: appendDue},
	{name: "delete a large stream", isLarge: true, prepare: appendMany, run: deleteStream},
}

// many is more events than a call handles in one step.
const many = 1100

func createStream(ctx context.Context, s *setup, by process) error {
	_, err := by.client.EnsureStream(ctx, s.name, &rheo.StreamConfig{Partitions: partitions, IndexKeys: true})
	return err
}

func changeStream(ctx context.Context, s *setup, by process) error {
	_, err := by.client.EnsureStream(ctx, s.name, &rheo.StreamConfig{Partitions: partitions, IndexKeys: true, MaxEvents: 1000})
	return err
}

func createGroup(ctx context.Context, _ *setup, by process) error {
	_, err := by.stream.EnsureGroup(ctx, "search", &rheo.GroupConfig{Start: rheo.End})
	return err
}

func changeGroup(ctx context.Context, _ *setup, by process) error {
	_, err := by.stream.EnsureGroup(ctx, groupName, &rheo.GroupConfig{MaxAttempts: 5, Filter: rheo.Filter{Keys: []string{person}}})
	return err
}

func setOrdering(ctx context.Context, _ *setup, by process) error {
	return by.group.SetOrdering(ctx, rheo.OrderingKey)
}

func pause(ctx context.Context, _ *setup, by process) error {
	return by.group.Pause(ctx, "maintenance", time.Time{})
}

// Resume ends both a pause and a throttle, so pauseAndThrottle sets up both.
func pauseAndThrottle(s *setup) {
	s.must(pause(s.t.Context(), s, s.other))
	state := limitState{ThrottledUntil: s.start.Add(time.Hour).UnixMicro()}
	// ID 0 is the record for the whole group.
	record := store.LimitRecord{ID: 0, Version: 1, Expires: state.ThrottledUntil, Value: string(rheo.JSON(state))}
	group := store.LimitGroup{Stream: s.name, Group: groupName}
	_, err := s.other.store.(store.LimitKeeper).SwapLimits(s.t.Context(), group, []store.LimitSwap{{LimitRecord: record}})
	s.must(err)
}

func resume(ctx context.Context, _ *setup, by process) error { return by.group.Resume(ctx) }

func pauseKey(ctx context.Context, _ *setup, by process) error {
	return by.group.PauseKey(ctx, person, "has not paid", time.Time{})
}

func pausePerson(s *setup) { s.must(pauseKey(s.t.Context(), s, s.other)) }

func resumeKey(ctx context.Context, _ *setup, by process) error {
	return by.group.ResumeKey(ctx, person)
}

// keyOf lists a key that hashes to each partition.
var keyOf = [partitions]string{"eve", "max"}

func appendToBoth(ctx context.Context, _ *setup, by process) error {
	_, err := by.stream.Append(ctx, rheo.Event{ID: "a", Key: keyOf[0]}, rheo.Event{ID: "b", Key: keyOf[1]}, rheo.Event{ID: "c", Key: keyOf[1]})
	return err
}

func appendBeside(ctx context.Context, s *setup) error {
	_, err := s.other.stream.AppendTo(ctx, 1, rheo.Event{ID: "beside", Type: byNeighbor})
	return err
}

func leaseEverything(s *setup) {
	_, err := s.caller.group.RetryNow(s.t.Context())
	s.must(err)
	s.held = append(s.held, s.fetchAll(s.caller)...)
}

func settleHeld(ctx context.Context, s *setup, by process) error {
	var settlements []store.Settlement
	for _, d := range s.held {
		outcome := store.Retry
		switch d.Key {
		case person:
			outcome = store.Reject
		case "bob":
			outcome = store.Acknowledge
		}
		settlements = append(settlements, newSettlement(d, outcome))
	}
	return s.settle(ctx, by, settlements)
}

func seek(ctx context.Context, _ *setup, by process) error { return by.group.Seek(ctx, rheo.Beginning) }

func replay(ctx context.Context, _ *setup, by process) error {
	_, err := by.group.Replay(ctx, rheo.Filter{Keys: []string{person}})
	return err
}

func repair(action store.RepairAction) func(context.Context, *setup, process) error {
	return func(ctx context.Context, s *setup, by process) error {
		_, err := by.store.Repair(ctx, store.RepairRequest{Stream: s.name, Group: groupName, Action: action})
		return err
	}
}

func giveUpHeld(ctx context.Context, s *setup, by process) error {
	var events []rheo.PendingEvent
	for _, d := range s.held {
		events = append(events, rheo.PendingEvent{Event: d.Event})
	}
	_, err := by.group.GiveUpInFlight(ctx, events...)
	return err
}

func (s *setup) newScheduled(id, key, name string, after time.Duration) rheo.ScheduledEvent {
	return rheo.ScheduledEvent{Event: rheo.Event{ID: id, Key: key}, Name: name, At: s.start.Add(after)}
}

// scheduleSome schedules one due event per partition, and two events for later.
func scheduleSome(s *setup) {
	_, err := s.other.stream.Schedule(s.t.Context(),
		s.newScheduled("due-0", keyOf[0], "due", -time.Hour), s.newScheduled("due-1", keyOf[1], "due", -time.Hour),
		s.newScheduled("later-0", keyOf[0], "later", 9*time.Hour), s.newScheduled("reminder", person, "later", 9*time.Hour))
	s.must(err)
}

func scheduleMore(ctx context.Context, s *setup, by process) error {
	_, err := by.stream.Schedule(ctx, s.newScheduled("replaced", keyOf[0], "later", 8*time.Hour), s.newScheduled("added", keyOf[1], "later", 8*time.Hour))
	return err
}

func cancelOne(ctx context.Context, _ *setup, by process) error {
	_, err := by.stream.Cancel(ctx, keyOf[0], "later")
	return err
}

func cancelLater(ctx context.Context, s *setup) error { return cancelOne(ctx, s, s.other) }

func appendDue(ctx context.Context, _ *setup, by process) error {
	_, err := by.stream.AppendDue(ctx)
	return err
}

func limitEvents(s *setup) {
	s.must(s.other.store.EnsureStream(s.t.Context(), s.name, rheo.StreamConfig{MaxEvents: 1}))
}

func trim(ctx context.Context, _ *setup, by process) error {
	_, err := by.stream.Trim(ctx)
	return err
}

// trimNothing leaves the log alone, and only drops the retained copies that no group appears to need.
func trimNothing(ctx context.Context, s *setup) error {
	_, err := s.other.store.Trim(ctx, store.TrimRequest{Stream: s.name, Through: make([]int64, partitions), Limit: store.MaxBatch})
	return err
}

// spreadPerson adds the key person to the remaining places that an erasure must cover: a scheduled event, and dead
// letters that have been trimmed from the log.
func spreadPerson(s *setup) {
	scheduleSome(s)
	_, err := s.other.store.Trim(s.t.Context(), store.TrimRequest{Stream: s.name, Through: []int64{0, 3}, Limit: store.MaxBatch})
	s.must(err)
}

func erase(ctx context.Context, _ *setup, by process) error {
	_, err := by.stream.EraseKeys(ctx, person)
	return err
}

// rejectPerson stores new error texts that mention the key being erased.
func rejectPerson(ctx context.Context, s *setup) error {
	var settlements []store.Settlement
	for _, d := range s.held {
		if d.Key == person {
			settlements = append(settlements, newSettlement(d, store.Reject))
		}
	}
	return s.settle(ctx, s.other, settlements)
}

func deleteGroup(ctx context.Context, _ *setup, by process) error { return by.group.Delete(ctx) }

// addAllRecords adds the remaining kinds of record that a deletion must remove: scheduled events, a paused key and a
// time index entry.
func addAllRecords(s *setup) {
	scheduleSome(s)
	pausePerson(s)
	log, err := s.other.store.(rheo.Searcher).OpenLog(s.t.Context(), s.name)
	s.must(err)
	marks, err := log.MeasureMarks(s.t.Context(), []store.Block{{Partition: 0, First: 1, Last: 64}})
	s.must(err)
	s.must(log.SaveMarks(s.t.Context(), marks))
}

func deleteStream(ctx context.Context, _ *setup, by process) error { return by.stream.Delete(ctx) }

func appendMany(s *setup) {
	events := make([]rheo.Event, many)
	for i := range events {
		events[i] = s.newEvent(0, fmt.Sprint("many-", i), "new", person)
	}
	s.appendEvents(s.other, events...)
}

func finishMany(s *setup) {
	appendMany(s)
	s.must(s.other.group.Seek(s.t.Context(), rheo.End))
	limitEvents(s)
}

func eraseManyKeys(ctx context.Context, _ *setup, by process) error {
	keys := []string{person}
	for i := range many {
		keys = append(keys, fmt.Sprint("unknown-", i))
	}
	_, err := by.stream.EraseKeys(ctx, append(keys, "bob")...)
	return err
}

// stranger is a key that has no events in the stream.
const stranger = "kim"

// nameStranger stores the key stranger in a pause and in a circuit breaker's record.
func nameStranger(s *setup) {
	s.must(s.other.group.PauseKey(s.t.Context(), stranger, "has not paid", time.Time{}))
	holds := []rheo.Hold{{Kind: rheo.HoldKey, Key: stranger, Reason: "declined", Since: s.start}}
	s.must(s.other.store.(rheo.HoldKeeper).SaveHolds(s.t.Context(), s.name, groupName, "test", holds, time.Hour))
}

func eraseStranger(ctx context.Context, _ *setup, by process) error {
	_, err := by.stream.EraseKeys(ctx, stranger)
	return err
}

func eraseOne(ctx context.Context, _ *setup, by process) error {
	_, err := by.stream.Erase(ctx, rheo.Filter{IDs: []string{"0-new-0"}})
	return err
}

// rejectMany alternates dead letters with finished events, so that they don't form one range.
func rejectMany(s *setup) {
	events := make([]rheo.Event, 2*many)
	for i := range events {
		events[i] = s.newEvent(0, fmt.Sprint("many-", i), "new", person)
	}
	s.appendEvents(s.other, events...)
	var settlements []store.Settlement
	for i, d := range s.fetchAll(s.other) {
		outcome := store.Acknowledge
		if i%2 == 0 {
			outcome = store.Reject
		}
		settlements = append(settlements, newSettlement(d, outcome))
	}
	s.must(s.settle(s.t.Context(), s.other, settlements))
}

func redriveListed(ctx context.Context, _ *setup, by process) error {
	_, err := by.group.RedriveAll(ctx, rheo.Filter{Keys: []string{person}})
	return err
}

func scheduleMany(s *setup) {
	events := make([]rheo.ScheduledEvent, many)
	for i := range events {
		id := fmt.Sprint("many-", i)
		events[i] = s.newScheduled(id, keyOf[i%partitions], id, time.Duration(i-many)*time.Second)
	}
	_, err := s.other.stream.Schedule(s.t.Context(), events...)
	s.must(err)
}
