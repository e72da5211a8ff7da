package storetest

import (
	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A store may assign sequence numbers only after the commit, but nobody must be able to tell. In each of these cases,
// the call under test is the first one since a commit.

func committedEventCases() []testCase {
	return addNeed(transactions, []testCase{
		{name: "a committed event has a state at once", run: stateAfterCommit},
		{name: "a committed event can be erased at once", run: eraseAfterCommit},
		{name: "retention counts a committed event at once", run: trimAfterCommit},
		{name: "a committed event makes its groups due", needs: []ability{dueFinder}, run: dueAfterCommit},
		{name: "a committed event is not scheduled, and precedes those that are", needs: []ability{scheduler}, run: scheduledAfterCommit},
		{name: "a query finds committed events behind many that don't match", run: sparseQueryAfterCommit},
	})
}

func stateAfterCommit(s *subject) {
	s.createStream(2, "g")
	event := rheo.Event{ID: "a", Key: "order"}
	s.commitEvents(event)
	state, err := s.stream.Group("g").StateOf(s.Context(), event)
	s.noError(err)
	equal(s, "state", state.State, rheo.StateNotReached)
}

func eraseAfterCommit(s *subject) {
	s.createStream(1, "g")
	s.commitEvents(rheo.Event{ID: "a", Key: "alice"}, rheo.Event{ID: "b", Key: "bob"})
	equal(s, "events erased", s.erase("alice"), 1)
	s.commitEvents(rheo.Event{ID: "a", Key: "alice"})
	equalList(s, "events of the group", s.finishAll("g"), []string{"b"})
}

func trimAfterCommit(s *subject) {
	s.createStream(1)
	s.ensureConfig(rheo.StreamConfig{MaxEvents: 1})
	s.commitEvents(newEvents("a", "b", "c")...)
	equal(s, "events trimmed", s.trimStream(), 2)
	equalList(s, "log", s.allIDs(), []string{"c"})
}

func dueAfterCommit(s *subject) {
	s.createStream(1, "g")
	s.commitEvents(newEvent("a"))
	due, err := s.store.(store.DueFinder).FindDue(s.Context(), []store.GroupName{{Stream: s.stream.Name(), Group: "g"}})
	s.noError(err)
	equal(s, "groups that are due", len(due), 1)
}

func scheduledAfterCommit(s *subject) {
	s.createStream(1)
	s.schedule(s.laterEvents(0, "scheduled")...)
	s.commitEvents(newEvent("committed"))
	s.checkScheduled("scheduled")
	equal(s, "due events", s.appendDueAfter(0), 1)
	equalList(s, "log", s.allIDs(), []string{"committed", "scheduled"})

	s.commitEvents(newEvent("taken"))
	_, err := s.stream.Schedule(s.Context(), rheo.ScheduledEvent{At: s.timeAfter(0), Event: rheo.Event{ID: "taken", Type: "other"}})
	s.checkError("a scheduled event with the ID of a committed one", err, rheo.ErrConflict)
}

func sparseQueryAfterCommit(s *subject) {
	s.createStream(1)
	for range 6 {
		s.appendEvents(rheo.Event{Key: "erased"})
	}
	s.erase("erased")
	s.commitEvents(newEvents("a", "b")...)
	events, more, err := s.store.Query(s.Context(), store.QueryRequest{Stream: s.stream.Name(), Limit: 1})
	s.noError(err)
	equalList(s, "first page", idsOf(events), []string{"a"})
	equal(s, "more events", more, true)
}
