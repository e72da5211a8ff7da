package storetest

import (
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

func pauseCases() []testCase {
	return []testCase{
		{name: "a paused group gets no events until it is resumed", run: pausedGroupGetsNothing},
		{name: "a pause ends at its time", run: pauseEndsInTime},
		{name: "a pause lasts while the group is changed", run: pauseOutlastsChanges},
		{name: "a pause needs a reason", run: pauseNeedsReason},
		{name: "a pause lasts over a restart", needs: []ability{durable}, run: pauseAfterRestart},
	}
}

func (s *subject) pauseGroup(reason string, until time.Time) {
	s.Helper()
	s.noError(s.stream.Group("g").Pause(s.Context(), reason, until))
}

func (s *subject) resumeGroup() {
	s.Helper()
	s.noError(s.stream.Group("g").Resume(s.Context()))
}

func (s *subject) checkPaused(reason string, until time.Time) {
	s.Helper()
	equal(s, "events of a paused group", len(s.fetchOnce("g", store.FetchRequest{})), 0)
	info := s.groupInfo("g")
	equal(s, "reason of the pause", info.Paused, reason)
	equal(s, "end of the pause", info.PausedUntil, until.UTC())
}

func pausedGroupGetsNothing(s *subject) {
	s.createStream(6, "g", "other")
	s.fillPartition(0, 4)
	held := s.fetchNext("g", 1, 2, 3)
	s.pauseGroup("the bank is down", time.Time{})
	s.fillPartition(5, 1)
	s.ack(held[0])
	s.retry("again", 0, held[1])
	s.noError(s.renew("g", leaseDuration, held[2])[0])
	s.expireLeases()
	s.checkPaused("the bank is down", time.Time{})
	equal(s, "events of another group", len(s.finishAll("other")), 5)
	s.resumeGroup()
	equal(s, "reason after the pause", s.groupInfo("g").Paused, "")
	equalList(s, "events after the pause", sortIDs(s.finishAll("g")), []string{"0-2", "0-3", "0-4", "5-1"})
}

func pauseEndsInTime(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	until := s.clock.Now().Add(time.Hour).Truncate(time.Second)
	s.pauseGroup("first", time.Time{})
	s.pauseGroup("second", until)
	s.clock.Advance(59 * time.Minute)
	s.checkPaused("second", until)
	s.clock.Advance(time.Minute)
	s.fetchNext("g", 1)
	equal(s, "reason after the pause", s.groupInfo("g").Paused, "")
	equal(s, "end after the pause", s.groupInfo("g").PausedUntil, time.Time{})
}

// A pause must survive EnsureGroup, which every deployment calls, as well as the repairs for which people pause a
// group.
func pauseOutlastsChanges(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	s.ack(s.fetchNext("g", 1)...)
	s.pauseGroup("repair", time.Time{})
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 7})
	s.replay("g", sequencesFrom(1))
	s.seek("g", rheo.Beginning)
	s.noError(s.store.KeepAlive(s.Context(), []store.GroupName{{Stream: s.stream.Name(), Group: "g"}}))
	s.checkPaused("repair", time.Time{})
	s.resumeGroup()
	equal(s, "MaxAttempts", s.groupInfo("g").Config.MaxAttempts, 7)
	s.fetchNext("g", 1, 2)
}

func pauseNeedsReason(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	g := s.stream.Group("g")
	s.checkInvalid("no reason", g.Pause(s.Context(), "", time.Time{}), "reason")
	s.checkInvalid("a long reason", g.Pause(s.Context(), strings.Repeat("x", store.MaxReasonBytes+1), time.Time{}), "reason")
	s.checkInvalid("a late end", g.Pause(s.Context(), "x", s.clock.Now().AddDate(10_000, 0, 0)), "until")
	s.fetchNext("g", 1)
}

func pauseAfterRestart(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	s.pauseGroup("repair", time.Time{})
	s.reopenStore()
	s.checkPaused("repair", time.Time{})
}

// The other process has just fetched, so it may have cached the group and its events.
func othersSeePause(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 9)
	other := s.joinStore()
	checkFetch := func(when string, want int) {
		s.Helper()
		deliveries, err := s.tryFetch(other, "g", store.FetchRequest{Max: 1})
		s.noError(err)
		equal(s, "events "+when, len(deliveries), want)
	}
	for range 3 {
		checkFetch("without a pause", 1)
		s.pauseGroup("repair", time.Time{})
		checkFetch("during the pause", 0)
		checkFetch("later in the pause", 0)
		s.resumeGroup()
	}
}

func pausedGroupIsNotDue(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(1, 1)
	s.pauseGroup("repair", s.clock.Now().Add(time.Minute))
	for _, want := range []int{0, 1} {
		due, err := s.store.(store.DueFinder).FindDue(s.Context(), []store.GroupName{{Stream: s.stream.Name(), Group: "g"}})
		s.noError(err)
		equal(s, "due groups", len(due), want)
		s.clock.Advance(time.Hour)
	}
}
