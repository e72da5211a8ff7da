package storetest

import (
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases check what a replay does to an event: it ends the event's lease or delay, removes its dead letter, and
// restarts at attempt 1.

// At the time of the replay, event 1 is finished, 2 is a dead letter and 3 is in flight.
func replayRestartsAttempts(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 2})
	s.fillPartition(0, 3)
	s.retry("again", 0, s.fetchNext("g", 1, 2, 3)...)
	d := s.fetchNext("g", 1, 2, 3)
	s.ack(d[0])
	s.reject("the last", d[1])
	s.replay("g", sequencesFrom(1))
	for attempt := 1; attempt <= 2; attempt++ {
		again := s.fetchNext("g", 1, 2, 3)
		for _, d := range again {
			equal(s, "attempt", d.Attempt, attempt)
		}
		s.settleAll(store.Settlement{Outcome: rejectIfLast(store.Retry, attempt, 2), Reason: "again"}, again)
	}
	s.checkDeadLetters("g", 1, 2, 3)
}

func replayEndsLeases(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 6)
	d := s.fetchNext("g", 1, 2, 3, 4, 5, 6)
	s.ack(d[4])
	equal(s, "events replayed", s.replay("g", sequencesFrom(4)), 3)
	for _, old := range d[3:] {
		s.checkRefused(fmt.Sprint("the lease of event ", old.Sequence), old, rheo.ErrStaleLease)
	}
	s.noError(s.renew("g", leaseDuration, d[0])[0])
	s.ack(d[0], d[1])
	again := s.fetchAll("g", 4, 5, 6)
	s.checkRefused("a lease from before the replay", d[3], rheo.ErrStaleLease)
	s.ack(append(again, d[2])...)
	equal(s, "lag", s.groupLag("g"), 0)
}

func replayEndsDelays(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	s.retry("much later", time.Hour, s.fetchNext("g", 1, 2, 3)...)
	s.fetchAll("g")
	equal(s, "events replayed", s.replay("g", rheo.Filter{IDs: []string{"0-2"}}), 1)
	again := s.fetchAll("g", 2)[0]
	equal(s, "attempt", again.Attempt, 1)
	equal(s, "last error", again.LastError, "")
	s.clock.Advance(2 * time.Hour)
	s.fetchAll("g", 1, 2, 3)
}

func replayAffectsOneGroup(s *subject) {
	s.createStream(1, "g", "other", "idle")
	s.fillPartition(0, 4)
	s.finishAll("g")
	ofOther := s.fetchNext("other", 1, 2, 3)
	s.reject("no", ofOther[0])
	before := fmt.Sprintf("%+v %+v", s.groupInfo("other"), s.groupInfo("idle"))
	s.replay("g", sequencesFrom(1))
	equal(s, "the other groups", fmt.Sprintf("%+v %+v", s.groupInfo("other"), s.groupInfo("idle")), before)
	s.checkDeadLetters("other", 1)
	s.ack(ofOther[1:]...)
	s.fetchAll("other", 4)
	s.fetchAll("idle", 1, 2, 3, 4)
}

func replayAndLaterAppends(s *subject) {
	s.createFinished(4)
	s.fillPartition(0, 2)
	s.replay("g", sequencesFrom(3))
	s.fillPartition(0, 2)
	s.ack(s.fetchAll("g", 3, 4, 5, 6, 7, 8)...)
	s.fillPartition(0, 1)
	s.ack(s.fetchAll("g", 9)...)
	equal(s, "lag", s.groupLag("g"), 0)
}

func replayRemovesDeadLetters(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 6)
	s.reject("no", s.fetchNext("g", 1, 2, 3, 4, 5, 6)...)
	s.replay("g", sequencesFrom(5))
	s.checkDeadLetters("g", 1, 2, 3, 4)
	s.replay("g", where("sequence", "<=", 1))
	s.replay("g", rheo.Filter{IDs: []string{"0-3"}})
	s.checkDeadLetters("g", 2, 4)
	equal(s, "dead letters counted", s.groupInfo("g").DeadLetters, 2)
	s.ack(s.fetchAll("g", 1, 3, 5, 6)...)
	s.checkDeadLetters("g", 2, 4)
	equal(s, "lag", s.groupLag("g"), 0)
}

func replayedEventFailsAgain(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 2})
	s.fillPartition(0, 1)
	for round := range 3 {
		s.retry("first", 0, s.fetchNext("g", 1)...)
		s.clock.Advance(time.Minute)
		s.reject(fmt.Sprint("round ", round), s.fetchNext("g", 1)...)
		letter := s.checkDeadLetters("g", 1)[0]
		equal(s, "reason", letter.Reason, fmt.Sprint("round ", round))
		equal(s, "attempts", letter.Attempts, 2)
		s.checkTime("time", letter.FailedAt, s.clock.Now())
		equal(s, "events replayed", s.replay("g", rheo.Filter{IDs: []string{letter.ID}}), 1)
		s.checkDeadLetters("g")
	}
}
