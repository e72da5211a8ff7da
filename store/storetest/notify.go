package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases cover two optional interfaces that reduce polling: wake-up notifications ("hints"), and FindDue, which
// checks many groups in one call.

func notifyCases() []testCase {
	return addNeed(notifier, []testCase{
		{name: "a hint comes after an append", run: hintAfterAppend},
		{name: "a hint comes after a retry and after a release", run: hintAfterRetry},
		{name: "a hint comes after a replay, after RetryNow and after a seek", run: hintAfterReplay},
		{name: "every consumer gets hints", run: hintsForEveryConsumer},
		{name: "a consumer that reads no hints holds up nobody", run: unreadHints},
		{name: "no hints come after stop", run: noHintsAfterStop},
	})
}

func dueCases() []testCase {
	return addNeed(dueFinder, []testCase{
		{name: "FindDue names the groups for which a fetch finds something", run: findDueGroups},
		{name: "FindDue leaves out a group while it is paused", run: pausedGroupIsNotDue},
		{name: "only a group without unfinished events is quiet", run: findQuietGroups},
	})
}

func findDueGroups(s *subject) {
	s.createStream(2, "new", "busy", "retry", "lost", "done")
	all := []string{"new", "busy", "retry", "lost", "done"}
	expect := func(want ...string) {
		s.Helper()
		var names []store.GroupName
		for _, g := range append(all, "missing") {
			names = append(names, store.GroupName{Stream: s.stream.Name(), Group: g})
		}
		found, err := s.store.(store.DueFinder).FindDue(s.Context(), append(names, store.GroupName{Stream: "missing", Group: "new"}))
		s.noError(err)
		var due []string
		for _, g := range found {
			if g.Stream == s.stream.Name() {
				due = append(due, g.Group)
			}
		}
		equal(s, "found groups of a missing stream", len(found)-len(due), 1)
		equalList(s, "groups", sortIDs(due), sortIDs(append(want, "missing")))
	}
	expect()
	s.fillPartition(1, 1)
	expect(all...)
	s.fetchEvents("busy", 1)
	s.retry("later", time.Minute, s.fetchEvents("retry", 1)...)
	s.fetchEventsFor("lost", 1, 10*time.Second)
	s.ack(s.fetchEvents("done", 1)...)
	s.fillPartition(1, 1)
	s.ack(s.fetchEvents("done", 1)...)
	for _, g := range []string{"busy", "retry", "lost"} {
		s.fetchEventsFor(g, 1, time.Hour)
	}
	expect("new")
	s.clock.Advance(11 * time.Second)
	expect("new", "lost")
	s.clock.Advance(time.Minute)
	expect("new", "lost", "busy", "retry")
}

func (s *subject) watchStream() <-chan struct{} {
	hints, stop := s.store.(store.Notifier).Notify(s.stream.Name())
	s.Cleanup(stop)
	return hints
}

// waitForHint calls do until a notification follows. Notifications may be lost, so it tries up to five times.
func (s *subject) waitForHint(what string, hints <-chan struct{}, do func(round int)) {
	s.Helper()
	const (
		rounds = 5
		wait   = 10 * time.Second
	)
	for round := range rounds {
		select { // discard any earlier notification
		case <-hints:
		default:
		}
		do(round)
		select {
		case <-hints:
			return
		case <-time.After(wait):
		case <-s.Context().Done():
			s.Fatalf("%s: no hint came", what)
		}
	}
	s.Fatalf("%s: no hint came within %v, %d times", what, wait, rounds)
}

func (s *subject) appendOne(prefix string) func(round int) {
	return func(round int) { s.appendEvents(newEvent(fmt.Sprint(prefix, round))) }
}

func hintAfterAppend(s *subject) {
	s.createStream(1)
	hints := s.watchStream()
	for i := range 3 {
		s.waitForHint("an append", hints, s.appendOne(fmt.Sprint("e", i, "-")))
	}
}

func hintAfterRetry(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 100})
	s.fillPartition(0, 1)
	hints := s.watchStream()
	s.waitForHint("a retry", hints, func(int) { s.retry("again", 0, s.fetchNext("g", 1)...) })
	s.waitForHint("a release", hints, func(int) { s.release(s.fetchNext("g", 1)...) })
}

func hintAfterReplay(s *subject) {
	s.createFinished(2)
	hints := s.watchStream()
	s.waitForHint("a replay", hints, func(int) { s.replay("g", sequencesFrom(1)) })
	s.waitForHint("RetryNow", hints, func(int) {
		s.retry("again", time.Hour, s.fetchNext("g", 1)...)
		equal(s, "events that no longer wait", s.repair("g", store.RetryNow, nil), 1)
	})
	s.waitForHint("a seek", hints, func(int) { s.seek("g", rheo.Beginning) })
}

func hintsForEveryConsumer(s *subject) {
	s.createStream(1)
	consumers := []<-chan struct{}{s.watchStream(), s.watchStream(), s.watchStream()}
	for i, hints := range consumers {
		s.waitForHint(fmt.Sprint("consumer ", i), hints, s.appendOne(fmt.Sprint("e", i, "-")))
	}
}

func unreadHints(s *subject) {
	s.createStream(1, "g")
	hints := s.watchStream()
	s.fillPartition(0, 50)
	for range 50 {
		s.appendEvents(newEvent(""))
	}
	for range 5 {
		s.retry("again", 0, s.fetchEvents("g", 10)...)
		s.clock.Advance(time.Second)
	}
	s.finishAll("g")
	s.waitForHint("a consumer that reads hints again", hints, s.appendOne("late"))
}

func noHintsAfterStop(s *subject) {
	s.createStream(1)
	hints, stop := s.store.(store.Notifier).Notify(s.stream.Name())
	others := s.watchStream()
	s.waitForHint("before stop", hints, s.appendOne("before"))
	stop()
	for len(hints) > 0 {
		<-hints
	}
	s.waitForHint("another consumer", others, s.appendOne("after"))
	select {
	case _, open := <-hints:
		s.Fatalf("a hint came after stop; the channel is open: %v", open)
	default:
	}
}
