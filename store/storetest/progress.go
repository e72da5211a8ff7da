package storetest

import (
	"errors"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

var progressKeeper = ability{"Settlement.Continues", func(s *subject) bool { return s.store.Capabilities().KeepsProgress }}

// These cases cover [rheo.Continue].
func progressCases() []testCase {
	return addNeed(progressKeeper, []testCase{
		{name: "the progress outlasts failures and crashes", run: progressOutlastsFailures},
		{name: "a step and a release in one batch differ", run: neighboursKeepProgress},
		{name: "each step clears the strikes", run: stepClearsStrikes},
		{name: "the progress lasts over a restart", needs: []ability{durable}, run: progressOutlastsRestart},
		{name: "a replay and a redrive start from the beginning", run: replayForgetsProgress},
		{name: "an erasure removes the progress", run: eraseRemovesProgress},
		{name: "the next event of the key waits for the last step", run: keyWaitsForLastStep},
		{name: "a step does not count while the event before it is open", run: stepWaitsForEarlier},
		{name: "the progress lasts while keys take turns", needs: []ability{limitKeeper}, run: progressOutlastsTurns},
	})
}

// handleNext receives one event of group "g" through a Receiver, and settles it with the given result.
func (s *subject) handleNext(result error) *rheo.Delivery {
	s.Helper()
	receiver := rheo.NewReceiver(s.stream.Group("g"), nil)
	defer func() { _ = receiver.Close() }()
	deliveries, err := receiver.Receive(s.Context(), 1)
	s.noError(err)
	s.noError(receiver.Settle(s.Context(), result, deliveries...))
	return deliveries[0]
}

func progressOutlastsFailures(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	longest := strings.Repeat("é", rheo.MaxProgressBytes/2)
	equal(s, "progress at first", s.handleNext(rheo.Continue("page 1")).Progress, "")
	equal(s, "progress after a step", s.handleNext(rheo.Release(0)).Progress, "page 1")
	d := s.handleNext(rheo.RetryAfter(0, errors.New("down")))
	equal(s, "progress after a release", d.Progress, "page 1")
	equal(s, "attempt after a step", d.Attempt, 1)
	equal(s, "error after a step", d.LastError, "")
	equal(s, "progress after a failure", s.handleNext(rheo.Continue(longest)).Progress, "page 1")

	s.fetchNext("g", 1)
	s.expireLeases()
	pending := s.pendingEvents("g")[0]
	equal(s, "progress of the pending event", pending.Progress, longest)
	equal(s, "its error", pending.LastError, "down")
	d = s.handleNext(rheo.RetryAfter(0, errors.New(strings.Repeat("ü", store.MaxReasonBytes))))
	equal(s, "progress after a crash", d.Progress, longest)
	equal(s, "attempt after a crash", d.Attempt, 2)
	equal(s, "progress after a long error", s.handleNext(nil).Progress, longest)
	equal(s, "lag", s.groupLag("g"), 0)
}

// A job that runs for days will see enough unrelated crashes to look like a poison message, unless each step resets the
// crash count.
func stepClearsStrikes(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	for range 3 {
		s.fetchNext("g", 1)
		s.expireLeases()
		s.settleAll(store.Settlement{Outcome: store.Release, Continues: true}, s.fetchNext("g", 1))
	}
}

func progressOutlastsRestart(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	s.handleNext(rheo.Continue("page 1"))
	s.fetchNext("g", 1)
	s.reopenStore()
	s.expireLeases()
	equal(s, "progress", s.handleNext(nil).Progress, "page 1")
}

func replayForgetsProgress(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{MaxAttempts: 1})
	s.fillPartition(0, 1)
	s.handleNext(rheo.Continue("page 1"))
	s.handleNext(nil)
	s.replay("g", sequencesFrom(1))
	equal(s, "progress after a replay", s.handleNext(rheo.Continue("page 1")).Progress, "")

	s.handleNext(errors.New("down"))
	equal(s, "reason after the last attempt", s.checkDeadLetters("g", 1)[0].Reason, "down")
	recent, _, err := s.stream.Group("g").RecentDeadLetters(s.Context(), time.Time{})
	s.noError(err)
	equal(s, "reason of the recent dead letter", recent[0].Reason, "down")
	s.repair("g", store.Redrive, nil)
	equal(s, "progress after a redrive", s.handleNext(rheo.Continue("page 1")).Progress, "")

	s.repair("g", store.GiveUp, nil)
	equal(s, "reason after GiveUp", s.checkDeadLetters("g", 1)[0].Reason, ledger.ReasonGivenUp)
}

func eraseRemovesProgress(s *subject) {
	s.createStream(1, "g")
	s.appendEvents(rheo.Event{Key: "ann"})
	s.handleNext(rheo.Continue("ann@example.com"))
	running := s.fetchNext("g", 1)
	_, err := s.stream.EraseKeys(s.Context(), "ann")
	s.noError(err)
	late := store.Settlement{Outcome: store.Release, Continues: true, Reason: "ann@example.com"}
	s.checkError("a step that ends after the erasure", s.trySettle(s.store, late, running...), rheo.ErrStaleLease)
	equal(s, "pending events in the store", len(s.readPendingPages("g", 10)), 0)
	s.checkDeadLetters("g")
}

func keyWaitsForLastStep(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	const others = 300 // enough that a store may switch to its structure for many waiting events
	s.appendEvents(make([]rheo.Event, others)...)
	s.retry("down", time.Hour, s.fetchEvents("g", others)...)
	s.appendEvents(rheo.Event{ID: "export", Key: "acme"}, rheo.Event{ID: "mail", Key: "acme"})
	s.handleNext(rheo.Continue("page 1"))
	s.handleNext(rheo.RetryAfter(time.Minute, errors.New("down")))
	s.checkWaits(forEvents(rheo.Event{ID: "export", Key: "acme"}), "has failed: down;")
	s.appendEvents(newEvent("free"))
	equal(s, "event while the export waits", s.handleNext(nil).ID, "free")
	s.clock.Advance(2 * time.Minute)
	equal(s, "progress", s.handleNext(nil).Progress, "page 1")
	equal(s, "event after the last step", s.handleNext(nil).ID, "mail")
}

func stepWaitsForEarlier(s *subject) {
	s.createKeyed("aaa")
	d := s.fetchUpTo(10, 1, 2, 3)
	steps := []store.Settlement{following(d[0], d[1], store.Release), following(d[1], d[2], store.Release)}
	for i := range steps {
		steps[i].Continues = true
		steps[i].Reason = "page 7"
	}
	s.checkEarly("a step", s.settle("g", steps[0])[0])
	s.ack(d[0])
	results := s.settle("g", steps...)
	s.noError(results[0])
	s.checkEarly("a step behind a step", results[1])
}

// Pausing a key makes the group's events wait in per-key queues.
func progressOutlastsTurns(s *subject) {
	s.createStream(1, "g")
	s.noError(s.stream.Group("g").PauseKey(s.Context(), "paused", "not paid", time.Time{}))
	s.appendEvents(rheo.Event{Key: "paused"}, rheo.Event{Key: "acme"})
	s.handleNext(rheo.Continue("page 1"))
	equal(s, "progress after a step", s.handleNext(rheo.Throttle(time.Minute)).Progress, "page 1")
	s.clock.Advance(2 * time.Minute)
	equal(s, "progress after a throttle", s.handleNext(rheo.Continue("page 2")).Progress, "page 1")
	equal(s, "progress after the next step", s.handleNext(nil).Progress, "page 2")
}
