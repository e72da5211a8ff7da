package storetest

import (
	"fmt"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

var historyKeeper = ability{"store.HistoryKeeper", func(s *subject) bool { return hasInterface[store.HistoryKeeper](s.store) }}

func traceCases() []testCase {
	return addNeed(historyKeeper, []testCase{
		{name: "each state of an event has its name", run: statesAreNamed},
		{name: "only a handled event counts as finished", run: unhandledIsNotFinished},
		{name: "an event that the old and the new filter select stays finished", run: widerFilterKeepsSuccesses},
		{name: "the history outlasts a restart and a change of settings", needs: []ability{durable}, run: historyIsKept},
		{name: "an ID, a key and a correlation ID lead to the same tree", run: traceFindsTree},
		{name: "a dead letter is found after retention has removed its event", run: traceFindsKept},
		{name: "an erased event is found by its ID", needs: []ability{scheduler}, run: traceFindsErased},
		{name: "a scheduled event has a state until it is cancelled", needs: []ability{scheduler}, run: scheduledEventHasState},
	})
}

// checkStates compares the states of partition 0's first events with the space-separated list in want.
func (s *subject) checkStates(when, group, want string) {
	s.Helper()
	var states []string
	for i := range strings.Fields(want) {
		state, err := s.stream.Group(group).StateOf(s.Context(), rheo.Event{Sequence: int64(i + 1)})
		s.noError(err)
		states = append(states, string(state.State))
	}
	equal(s, "states "+when, strings.Join(states, " "), want)
}

func statesAreNamed(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 6)
	d := s.fetchNext("g", 1, 2, 3, 4, 5)
	s.ack(d[0])
	s.retry("timeout", time.Hour, d[1])
	s.reject("bad card", d[2])
	s.release(d[3])
	s.checkStates("of a busy group", "g", "finished failed dead_letter waiting in_flight not_reached")
	for sequence, want := range map[int64]string{2: "timeout", 3: "bad card"} {
		state, err := s.stream.Group("g").StateOf(s.Context(), rheo.Event{Sequence: sequence})
		s.noError(err)
		equal(s, "error", state.Error, want)
	}
	_, err := s.stream.Group("g").StateOf(s.Context(), rheo.Event{Sequence: 7})
	s.checkError("StateOf an event after the end", err, rheo.ErrNotFound)
}

func scheduledEventHasState(s *subject) {
	s.createStream(4, "g")
	ctx := s.Context()
	group := s.stream.Group("g")
	for _, e := range []rheo.ScheduledEvent{
		{Event: rheo.Event{ID: "keyed", Key: "alice"}, Name: "keyed"},
		{Event: rheo.Event{ID: "keyless"}, Name: "partitioned by its name"},
	} {
		e.At = s.clock.Now().Add(time.Hour).Truncate(time.Second)
		s.schedule(e)
		state, err := group.StateOf(ctx, e.Event)
		s.noError(err)
		equal(s, "state of "+e.ID, state.State, rheo.StateScheduled)
		equal(s, "due time", state.Until.UTC(), e.At.UTC())
		_, err = group.StateOf(ctx, rheo.Event{ID: e.ID, Key: "bob"})
		s.checkError("StateOf with another key", err, rheo.ErrNotFound)
		_, err = s.stream.Group("missing").StateOf(ctx, e.Event)
		s.checkError("StateOf in a missing group", err, rheo.ErrNotFound)

		s.cancel(e.Key, e.Name)
		_, err = group.StateOf(ctx, e.Event)
		s.checkError("StateOf a cancelled event", err, rheo.ErrNotFound)

		s.schedule(e)
		s.appendDueAfter(time.Hour)
		state, err = group.StateOf(ctx, e.Event)
		s.noError(err)
		equal(s, "state once it is due", state.State, rheo.StateNotReached)
	}
}

func (s *subject) discardAll(group string) {
	s.Helper()
	_, err := s.stream.Group(group).Discard(s.Context(), s.deadLetters(group)...)
	s.noError(err)
}

func unhandledIsNotFinished(s *subject) {
	s.createStream(1, "discards", "seeks")
	s.appendEvents(rheo.Event{Type: "a"}, rheo.Event{Type: "b"})
	s.createGroup("late", rheo.GroupConfig{Start: rheo.End})
	s.createGroup("filters", rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"a"}}})
	s.appendEvents(rheo.Event{Type: "a"})

	d := s.fetchNext("discards", 1, 2, 3)
	s.ack(d[0], d[2])
	s.reject("bad card", d[1])
	s.discardAll("discards")
	s.checkStates("after a discard", "discards", "finished handled_or_discarded finished")
	equal(s, "the discard has a time", s.groupInfo("discards").History.DiscardedAt.IsZero(), false)

	s.ack(s.fetchNext("seeks", 1)...)
	s.seek("seeks", rheo.End)
	s.checkStates("after a seek to the end", "seeks", "finished handled_or_skipped handled_or_skipped")

	s.finishAll("filters")
	s.checkStates("with a filter", "filters", "finished filtered finished")
	s.setGroup("filters", rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"b"}}})
	s.checkStates("with another filter", "filters", "filtered handled_or_skipped filtered")

	s.finishAll("late")
	s.checkStates("of a late group", "late", "before_start before_start finished")
	s.replay("late", rheo.Filter{Types: []string{"b"}})
	s.finishAll("late")
	s.checkStates("after a replay", "late", "before_start handled_or_skipped finished")

	for _, group := range []string{"discards", "seeks", "late"} {
		s.seek(group, rheo.Beginning)
		s.checkStates("after a seek to the beginning", group, "not_reached not_reached not_reached")
		s.finishAll(group)
		s.checkStates("after a rebuild", group, "finished finished finished")
	}
}

func widerFilterKeepsSuccesses(s *subject) {
	s.createStream(1)
	deploy := func(types ...string) {
		s.Helper()
		s.setTypes(types...)
		s.appendEvents(rheo.Event{Type: "a"}, rheo.Event{Type: "b"})
		s.finishAll("g")
	}
	deploy("a")
	deploy("a", "b")
	deploy("a", "b", "c")
	s.checkStates("after two wider filters", "g", "finished handled_or_skipped finished finished finished finished")

	s.appendEvents(rheo.Event{Type: "a"})
	s.seek("g", rheo.End)
	s.checkStates("after a seek", "g", "finished handled_or_skipped finished finished finished finished handled_or_skipped")

	s.seek("g", rheo.Beginning)
	s.finishAll("g")
	s.checkStates("after a rebuild", "g", "finished finished finished finished finished finished finished")
}

func historyIsKept(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 1)
	s.createGroup("g", rheo.GroupConfig{Start: rheo.End})
	s.fillPartition(0, 1)
	s.reject("bad card", s.fetchNext("g", 2)...)
	s.discardAll("g")
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 7})
	s.pauseGroup("repair", time.Time{})
	s.reopenStore()
	s.checkStates("after a restart", "g", "before_start handled_or_discarded")
}

// describeTrace formats the trace of text as a tree of IDs and states.
func (s *subject) describeTrace(text string) string {
	s.Helper()
	trace, err := s.client.Trace(s.Context(), text, nil)
	s.noError(err)
	equal(s, "notes", strings.Join(trace.Notes, " "), "")
	return describeTraced(trace.Events)
}

func describeTraced(events []*rheo.TracedEvent) string {
	var parts []string
	for _, e := range events {
		words := []string{e.ID}
		for _, g := range e.Groups {
			words = append(words, fmt.Sprintf("%s:%s", g.Group, g.State))
		}
		text := strings.Join(words, " ")
		if len(e.Effects) > 0 {
			text += " (" + describeTraced(e.Effects) + ")"
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}

func traceFindsTree(s *subject) {
	s.createStream(4, "g")
	payments, err := s.client.EnsureStream(s.Context(), s.stream.Name()+"-payments", &rheo.StreamConfig{Partitions: 2})
	s.noError(err)
	placed := s.appendEvents(rheo.Event{ID: "placed", Key: "order-7", Metadata: map[string]string{"correlation_id": "request-1"}})[0]
	s.appendEvents(rheo.Event{ID: "other", Key: "order-8"})
	s.finishAll("g")
	charged, err := payments.Append(s.Context(), rheo.Event{ID: "charged", Key: "card-1"}.CausedBy(placed))
	s.noError(err)
	shipped := s.appendEvents(rheo.Event{ID: "shipped", Key: "parcel-3"}.CausedBy(charged[0]))[0]
	s.appendEvents(rheo.Event{ID: "mailed", Metadata: map[string]string{"causation_id": shipped.ID}})
	for _, text := range []string{"placed", "charged", "mailed", "order-7", "card-1", "request-1"} {
		equal(s, "trace of "+text, s.describeTrace(text), "placed g:finished (charged (shipped g:not_reached (mailed g:not_reached)))")
	}
	equal(s, "trace of an unknown text", s.describeTrace("order-9"), "")
}

func traceFindsErased(s *subject) {
	s.createStream(2, "g")
	placed := s.appendEvents(rheo.Event{ID: "placed", Key: "ann"})[0]
	s.appendEvents(rheo.Event{ID: "counted", Key: "statistics"}.CausedBy(placed))
	_, err := s.stream.Erase(s.Context(), rheo.Filter{IDs: []string{"placed"}})
	s.noError(err)
	for _, text := range []string{"placed", "counted"} {
		equal(s, "trace of "+text, s.describeTrace(text), "placed g:erased (counted g:not_reached)")
	}
	equal(s, "trace of the erased key", s.describeTrace("ann"), "")
}

func traceFindsKept(s *subject) {
	s.createStream(1, "g")
	placed := s.appendEvents(rheo.Event{ID: "placed", Key: "ann"})[0]
	s.appendEvents(rheo.Event{ID: "charged"}.CausedBy(placed), rheo.Event{})
	s.reject("bad card", s.fetchNext("g", 1, 2)...)
	s.trimAll(2)
	for _, text := range []string{"placed", "ann", "charged"} {
		equal(s, "trace of "+text, s.describeTrace(text), "placed g:dead_letter (charged g:dead_letter)")
	}
}
