package storetest

import (
	"errors"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// These cases close and reopen the store, as a restart would. Every confirmed write must survive.

func durabilityCases() []testCase {
	return addNeed(durable, []testCase{
		{name: "events are there after a restart", run: eventsAfterRestart},
		{name: "duplicates and expected sequences are recognized after a restart", run: idsAfterRestart},
		{name: "groups have their configuration after a restart", run: groupsAfterRestart},
		{name: "unfinished events are there after a restart", run: unfinishedAfterRestart},
		{name: "attempts, errors and delays are kept over a restart", run: attemptsAfterRestart},
		{name: "dead letters are there after a restart", run: deadLettersAfterRestart},
		{name: "after a restart a lease is valid, or its event comes again", run: leasesAfterRestart},
		{name: "an event that ends the process each time becomes a dead letter", run: strikesAfterRestart},
		{name: "a replay and a seek last over a restart", run: replayAfterRestart},
		{name: "a store can be opened again and again", run: openAgainAndAgain},
	})
}

func eventsAfterRestart(s *subject) {
	s.createStream(3)
	s.appendTo(0, rheo.Event{
		ID: "e1", Key: "k", Type: "t", Metadata: map[string]string{"m": "v"}, Payload: []byte(`{"n":[1,0.1,"🚀"]}`),
		Timestamp: time.Date(2020, 1, 2, 3, 4, 5, 6000, time.UTC),
	})
	s.fillPartition(1, 300)
	want := fmt.Sprintf("%+v", s.readPartition(0))
	before := s.describeAll()
	s.reopenStore()
	equal(s, "the event", fmt.Sprintf("%+v", s.readPartition(0)), want)
	equal(s, "everything", s.describeAll(), before)
	s.fillPartition(1, 2)
	log := s.readPartition(1)
	equal(s, "events", len(log), 302)
	equal(s, "last event", log[301].ID, "1-302")
	s.checkCondition("payload.n.2", "=", "🚀", "e1")
}

func idsAfterRestart(s *subject) {
	s.createStream(1)
	s.fillPartition(0, 3)
	s.reopenStore()
	stored, duplicates := s.appendDirectly(newEvents("0-2", "new", "0-3")...)
	equal(s, "duplicates", duplicates, 2)
	equal(s, "sequence of a duplicate", stored[0].Sequence, 2)
	equal(s, "sequence of a new event", stored[1].Sequence, 4)
	s.checkError("expecting the wrong sequence", s.appendExpecting(map[int]int64{0: 3}, newEvent("e")), rheo.ErrConflict)
	s.noError(s.appendExpecting(map[int]int64{0: 4}, newEvent("e")))
	err := s.store.EnsureStream(s.Context(), s.stream.Name(), rheo.StreamConfig{Partitions: 2})
	s.checkError("another number of partitions", err, rheo.ErrConflict)
}

func groupsAfterRestart(s *subject) {
	s.createStream(3, "plain")
	s.fillPartition(0, 4)
	configs := fullConfigs()
	for name, c := range configs {
		s.createGroup(name, c)
	}
	s.createGroup("g", rheo.GroupConfig{Start: rheo.End, MaxAttempts: 2, Ordering: rheo.OrderingPartition})
	before := s.describeAll()
	s.reopenStore()
	equal(s, "everything", s.describeAll(), before)
	for name, c := range configs {
		equalConfig(s, "configuration of "+name, s.groupInfo(name).Config, c)
		s.createGroup(name, c)
	}
	err := s.store.EnsureGroup(s.Context(), s.stream.Name(), "g", rheo.GroupConfig{Ordering: rheo.OrderingNone}, []int64{0, 0, 0})
	s.checkError("another ordering", err, rheo.ErrConflict)
	s.fillPartition(0, 2)
	d := s.fetchOnce("g", store.FetchRequest{Max: 1})
	equalList(s, "event", deliveredIDs(d), []string{"0-5"})
	equal(s, "events while one is in flight", len(s.fetchOnce("g", store.FetchRequest{Max: 1})), 0)
	s.retry("one", 0, d...)
	s.reject("two", s.fetchOnce("g", store.FetchRequest{Max: 1})...)
	equal(s, "dead letters", len(s.deadLetters("g")), 1)
}

func unfinishedAfterRestart(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 10)
	d := s.fetchNext("g", 1, 2, 3, 4, 5, 6, 7, 8)
	s.ack(d[0], d[1], d[3], d[6])
	s.reject("no", d[4])
	s.release(d[2], d[5], d[7])
	before := s.describeAll()
	s.reopenStore()
	equal(s, "everything", s.describeAll(), before)
	equal(s, "frontier", s.frontierOf("g"), 2)
	s.ack(s.fetchAll("g", 3, 6, 8, 9, 10)...)
	equal(s, "lag", s.groupLag("g"), 0)
}

func attemptsAfterRestart(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 3})
	s.fillPartition(0, 3)
	d := s.fetchNext("g", 1, 2)
	s.retry("at once", 0, d[0])
	s.retry("later", time.Hour, d[1])
	s.reopenStore()
	again := s.fetchAll("g", 1, 3)[0]
	equal(s, "attempt", again.Attempt, 2)
	equal(s, "last error", again.LastError, "at once")
	s.ack(again)
	s.clock.Advance(2 * time.Hour)
	s.reopenStore()
	again = s.fetchAll("g", 2, 3)[0]
	equal(s, "attempt", again.Attempt, 2)
	equal(s, "last error", again.LastError, "later")
}

func deadLettersAfterRestart(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 1})
	s.fillPartition(0, 3)
	d := s.fetchNext("g", 1, 2, 3)
	s.reject("rejected", d[0])
	s.reject("failed", d[1])
	s.ack(d[2])
	s.clock.Advance(time.Hour)
	before := fmt.Sprintf("%+v", s.deadLetters("g"))
	s.reopenStore()
	equal(s, "dead letters", fmt.Sprintf("%+v", s.deadLetters("g")), before)
	s.checkDeadLetters("g", 1, 2)
	equal(s, "lag", s.groupLag("g"), 0)
	s.clock.Advance(time.Hour)
	s.fetchAll("g")
}

func leasesAfterRestart(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 4)
	old := s.fetchNext("g", 1, 2, 3, 4)
	s.reopenStore()
	settled := make(map[int64]bool)
	for _, d := range old[:2] {
		err := s.tryAck(s.store, d)
		switch {
		case err == nil:
			settled[d.Sequence] = true
		case !errors.Is(err, rheo.ErrStaleLease):
			s.Fatalf("an acknowledgement with a lease from before: %v", err)
		}
	}
	s.expireLeases()
	delivered := make(map[int64]bool)
	for _, d := range s.fetchEvents("g", 10) {
		delivered[d.Sequence] = true
		equal(s, "attempt", d.Attempt, 1)
		s.ack(d)
	}
	for sequence := int64(1); sequence <= 4; sequence++ {
		if settled[sequence] == delivered[sequence] {
			s.Fatalf("event %d: settled with its old lease: %v, delivered again: %v", sequence, settled[sequence], delivered[sequence])
		}
	}
	for _, d := range old {
		s.checkError("an acknowledgement with an old lease", s.tryAck(s.store, d), rheo.ErrStaleLease)
	}
	equal(s, "lag", s.groupLag("g"), 0)
}

// Event 1 crashes its process every time it is handled, while event 2 is harmless.
func strikesAfterRestart(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 1})
	s.fillPartition(0, 2)
	for range 2 {
		s.fetchAll("g", 1, 2)
		s.reopenStore()
		s.expireLeases()
	}
	s.fetchAll("g")
	for range 2 {
		s.fetchSuspects("g", 1)
		s.reopenStore()
		s.expireLeases()
	}
	s.ack(s.fetchSuspects("g", 2)...)
	s.reopenStore()
	s.fetchAll("g")
	letter := s.checkDeadLetters("g", 1)[0]
	equal(s, "attempts", letter.Attempts, 0)
	equal(s, "reason", letter.Reason, ledger.ReasonProcessEnded)
	equal(s, "lag", s.groupLag("g"), 0)
}

func replayAfterRestart(s *subject) {
	s.createFinished(5)
	s.fillPartition(0, 1)
	s.reject("no", s.fetchNext("g", 6)...)
	s.replay("g", rheo.Filter{IDs: []string{"0-2", "0-6"}})
	s.reopenStore()
	s.checkDeadLetters("g")
	s.ack(s.fetchAll("g", 2, 6)...)
	s.noError(s.store.Seek(s.Context(), s.stream.Name(), "g", []int64{3}))
	s.reopenStore()
	s.ack(s.fetchAll("g", 4, 5, 6)...)
}

func openAgainAndAgain(s *subject) {
	s.createStream(1, "g")
	for round := range 8 {
		s.fillPartition(0, 3)
		s.ack(s.fetchNext("g", int64(2*round+1), int64(2*round+2))...)
		s.reopenStore()
		equal(s, "events", len(s.readPartition(0)), 3*round+3)
		equal(s, "lag", s.groupLag("g"), int64(round+1))
	}
	equal(s, "events", len(s.finishAll("g")), 8)
}
