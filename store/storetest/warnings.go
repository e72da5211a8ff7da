package storetest

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// The guides promise warnings for losses that only the store can detect. These cases look for them where users would,
// in the client's log. Each case is registered with the other cases on its topic.

// warnings records a client's log and its observer's notices.
type warnings struct {
	mu      sync.Mutex
	lines   strings.Builder
	notices map[observe.Kind]int // sum of Notice.Count per kind
}

func (w *warnings) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lines.Write(line)
}

func (*warnings) Start(ctx context.Context, _ observe.Operation) context.Context { return ctx }

func (*warnings) End(context.Context, observe.Operation, observe.Result) {}

func (w *warnings) Notice(_ context.Context, n observe.Notice) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.notices[n.Kind] += n.Count
}

func (w *warnings) countNotices(kind observe.Kind) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.notices[kind]
}

// recordWarnings replaces the case's client with one that records its warnings.
func (s *subject) recordWarnings() *warnings {
	client, w := newRecordingClient(s.store)
	s.client = client
	s.stream = client.Stream(s.stream.Name())
	return w
}

func newRecordingClient(of rheo.Store) (*rheo.Client, *warnings) {
	w := &warnings{notices: make(map[observe.Kind]int)}
	logger := slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn}))
	return rheo.New(of, &rheo.Options{Logger: logger, Observer: w}), w
}

// checkWarning fails the test unless exactly one warning was logged and it contains all the parts.
func (s *subject) checkWarning(w *warnings, parts ...string) {
	s.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	lines := w.lines.String()
	for _, part := range parts {
		if strings.Count(lines, "\n") != 1 || !strings.Contains(lines, part) {
			s.Fatalf("want one warning with %q, got:\n%s", part, lines)
		}
	}
}

// finishReceived finishes n events of group "g" through a Receiver, and closes it so that its log is complete.
func (s *subject) finishReceived(n int) {
	s.Helper()
	receiver := rheo.NewReceiver(s.stream.Group("g"), nil)
	s.Cleanup(func() { _ = receiver.Close() })
	for n > 0 {
		deliveries, err := receiver.Receive(s.Context(), 100)
		s.noError(err)
		s.noError(receiver.Settle(s.Context(), nil, deliveries...))
		n -= len(deliveries)
	}
	s.noError(receiver.Close())
}

func warnOfMissed(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 5)
	s.ensureConfig(rheo.StreamConfig{MaxEvents: 2, AbandonedAfter: time.Hour})
	s.clock.Advance(2 * time.Hour)
	equal(s, "events removed", s.trimStream(), 3)
	w := s.recordWarnings()
	s.finishReceived(2)
	s.checkWarning(w, "events were removed before", "events=3", "group=g")
}

func warnOfMissedTail(s *subject) {
	w := s.recordWarnings()
	s.createStream(1)
	s.fillPartition(0, 1)
	position := rheo.Beginning
	for e, err := range s.stream.Tail(s.Context(), rheo.Filter{}, &position) {
		s.noError(err)
		if e.Sequence > 1 {
			equal(s, "the next event", e.Sequence, 5)
			break
		}
		s.fillPartition(0, 4)
		s.trimAll(4)
	}
	s.checkWarning(w, "before tail could read them", "events=3")
}

func warnOfDeleted(s *subject) {
	w := s.recordWarnings()
	s.createStream(1, "g")
	s.fillPartition(0, 5)
	s.removeRows(0, 2, 3)
	s.finishReceived(3)
	s.checkWarning(w, "events were deleted from the database", "events=2", "group=g", "use retention or Erase")

	s.fillPartition(0, 3) // following the warning's advice must not add missed events
	_, err := s.stream.Erase(s.Context(), rheo.Filter{Where: []rheo.Condition{{Field: "sequence", Op: "=", Value: 7}}})
	s.noError(err)
	s.finishReceived(2)
	s.ensureConfig(rheo.StreamConfig{MaxEvents: 1})
	s.trimStream()
	s.fillPartition(0, 1)
	s.finishReceived(1)
	s.checkFinished("g")
	equal(s, "missed events", s.groupInfo("g").Missed, 2)
}

func warnOfShorterLog(s *subject) { checkShorterLog(s, rheo.GroupConfig{}) }

func warnOfShorterFilteredLog(s *subject) {
	checkShorterLog(s, rheo.GroupConfig{Ordering: rheo.OrderingKey, Filter: rheo.Filter{Types: []string{"wanted"}}})
}

func checkShorterLog(s *subject, config rheo.GroupConfig) {
	s.createStream(1)
	s.createGroup("g", config)
	wanted := rheo.Event{Key: "key", Type: "wanted"}
	s.appendNamed("old ", 2, wanted)
	s.finishAll("g")
	restore := s.backUp()
	running := s.store
	s.appendNamed("lost ", 20, wanted)
	s.finishAll("g")
	restore()

	w := s.recordWarnings()
	s.appendNamed("new ", 1, wanted)
	s.finishReceived(1)
	s.checkFinished("g")
	if s.store == running { // a store reopened after the restore never saw the longer log
		s.checkWarning(w, "the log has become shorter", "partitions=[0]")
	}
}

func warnOfLostLeases(s *subject) {
	w := s.recordWarnings()
	s.createStream(1, "g")
	s.fillPartition(0, 2)
	receiver, d := s.receiveAll(2)
	s.seek("g", rheo.End)
	s.checkError("a settlement after the seek", receiver.Settle(s.Context(), nil, d...), rheo.ErrStaleLease)
	s.noError(receiver.Close())
	s.checkWarning(w, "leases lost", "leases=2")
	equal(s, "leases in the notices", w.countNotices(observe.LeasesLost), 2)
}

// The event crashes every process that handles it, so a fetch dead-letters it without any handler being involved.
func warnOfDeadLetter(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	for range 2 {
		s.fetchNext("g", 1)
		s.expireLeases()
	}
	for range 2 {
		s.fetchAll("g") // marks the event as a suspected poison message
		equalList(s, "suspect", sequencesOf(s.fetchOnce("g", store.FetchRequest{Alone: true})), []int64{1})
		s.expireLeases()
	}
	w := s.recordWarnings()
	s.fillPartition(0, 1)
	s.finishReceived(1)
	s.checkDeadLetters("g", 1)
	s.checkWarning(w, "has become a dead letter", ledger.ReasonProcessEnded)
}

// The IDs of two scheduled events are already in the log. The one with the same content is merely a duplicate, so only
// the other deserves a warning.
func warnOfDroppedScheduled(s *subject) {
	w := s.recordWarnings()
	s.createStream(1)
	s.schedule(s.laterEvents(time.Hour, "free", "taken", "same")...)
	s.appendEvents(rheo.Event{ID: "taken", Type: "other"}, newEvent("same"))
	s.appendDueAfter(time.Hour)
	s.checkWarning(w, "an event was dropped", "taken")
	equal(s, "events in the notices", w.countNotices(observe.EventDropped), 1)
}

func warnOfOnlyDroppedScheduled(s *subject) {
	w := s.recordWarnings()
	s.createStream(1)
	s.schedule(s.laterEvents(time.Hour, "taken")...)
	s.appendEvents(rheo.Event{ID: "taken", Type: "other"})
	s.appendDueAfter(time.Hour)
	s.checkWarning(w, "an event was dropped", "taken")
}

// Two transactions append different events with the same ID. If the store lets both commit, it must warn that it has
// dropped one of the events.
func warnOfDroppedInTx(s *subject) {
	w := s.recordWarnings()
	s.createStream(1)
	first := s.beginTx()
	s.noError(s.stream.AppendTx(s.Context(), first.Tx, rheo.Event{ID: "order", Type: "placed"}))
	if s.config.OneWriter {
		s.noError(first.Commit())
	}
	second := s.beginTx()
	err := s.stream.AppendTx(s.Context(), second.Tx, rheo.Event{ID: "order", Type: "paid"})
	if !s.config.OneWriter {
		s.noError(first.Commit())
	}
	if err == nil {
		err = second.Commit()
	}
	equalList(s, "log", s.queryIDs(rheo.Filter{Types: []string{"placed", "paid"}}, rheo.QueryOptions{}), []string{"order"})
	if errors.Is(err, rheo.ErrConflict) || errors.Is(err, rheo.ErrUnavailable) {
		return
	}
	s.noError(err)
	s.checkWarning(w, "an event was dropped", "order")
	equal(s, "events in the notices", w.countNotices(observe.EventDropped), 1)
}
