package storetest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/observe"
	"github.com/rheo-go/rheo/store"
)

// Wait and WaitFor have no store methods of their own. They rely on Groups, Pending and DeadLetters agreeing about each
// event.
func groupWaitCases() []testCase {
	return []testCase{
		{name: "Wait returns when the group has finished the events", run: waitUntilFinished},
		{name: "Wait passes over other events that fail", run: waitBehindFailures},
		{name: "Wait passes over a key that is paused", needs: []ability{limitKeeper}, run: waitBesidePausedKey},
		{name: "Wait finds its events among many that wait", isLarge: true, run: waitAmongMany},
		{name: "Wait returns the reason of a dead letter", run: waitForDeadLetter},
		{name: "Wait does not speak of another event at the place of a lost one", run: waitForLost},
		{name: "Wait finds an event by its key and ID", run: waitByID},
		{name: "Wait finds an old event by its key and ID", run: waitByOldID},
		{name: "Wait needs the sequence of an event that is removed", run: waitForRemoved},
		{name: "Wait finds an erased event by its key and ID", needs: []ability{scheduler}, run: waitByErasedID},
		{name: "Wait returns for events that are filtered or erased", run: waitForSkipped},
		{name: "Wait returns for filtered events that the group has not reached", run: waitForExcluded},
		{name: "Wait waits again after a replay, a redrive or a seek", run: waitAfterReplay},
		{name: "Wait ends if the group is deleted", run: waitForDeleted},
		{name: "WaitFor returns when all events before the position are finished", run: waitForPosition},
	}
}

func groupWaitTxCases() []testCase {
	return addNeed(transactions, []testCase{{name: "Wait works for events and acknowledgements of transactions", run: waitForTransactions}})
}

type waitCall func(ctx context.Context, g *rheo.Group) error

func forEvents(events ...rheo.Event) waitCall {
	return func(ctx context.Context, g *rheo.Group) error { return g.Wait(ctx, events...) }
}

func forPosition(p rheo.Position) waitCall {
	return func(ctx context.Context, g *rheo.Group) error { return g.WaitFor(ctx, p) }
}

// lookCounter closes looked once a wait has certainly completed its first poll. A poll calls Store.Groups at most
// twice, so the third call belongs to a later poll.
type lookCounter struct {
	descriptions atomic.Int64
	looked       chan struct{}
}

func (c *lookCounter) Start(ctx context.Context, operation observe.Operation) context.Context {
	if operation.Name == "store.groups" && c.descriptions.Add(1) == 3 {
		close(c.looked)
	}
	return ctx
}

func (*lookCounter) End(context.Context, observe.Operation, observe.Result) {}
func (*lookCounter) Notice(context.Context, observe.Notice)                 {}

// beginWait starts the call on group "g", and fails the test if it returns during its first poll. The returned function
// blocks until the call ends. If the store can be shared, the call goes through a second instance, as it would from
// another process.
func (s *subject) beginWait(ctx context.Context, call waitCall) (result func() error) {
	s.Helper()
	from := s.store
	if s.config.Join != nil {
		from = s.joinStore()
	}
	counter := &lookCounter{looked: make(chan struct{})}
	group := rheo.New(from, &rheo.Options{Observer: counter}).Stream(s.stream.Name()).Group("g")
	var err error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		err = call(ctx, group)
	}()
	result = func() error {
		<-ended
		return err
	}
	select {
	case <-counter.looked:
	case <-ended:
		s.Fatalf("the wait has ended too early, with the error %v", err)
	}
	return result
}

// checkWaits fails the test unless the call blocks, and then reports the given reason when its context is cancelled.
func (s *subject) checkWaits(call waitCall, reason string) {
	s.Helper()
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	result := s.beginWait(ctx, call)
	cancel()
	if err := result(); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), reason) {
		s.Fatalf("the wait has ended with the error %v, want that of the context and %q", err, reason)
	}
}

func (s *subject) tryWait(events ...rheo.Event) error {
	return s.stream.Group("g").Wait(s.Context(), events...)
}

func waitUntilFinished(s *subject) {
	s.createStream(2, "g")
	events := append(s.appendTo(0, newEvent("a")), s.appendTo(1, newEvent("b"))...)
	s.pauseGroup("maintenance", time.Time{})
	s.checkWaits(forEvents(events...), `event "a" has not been delivered yet; unfinished events in its partition: 1; the group is paused: maintenance`)
	s.noError(s.stream.Group("g").Resume(s.Context()))

	s.ack(s.fetchOnce("g", store.FetchRequest{Partitions: []int{0}})...)
	s.noError(s.tryWait(events[0]))
	last := s.fetchOnce("g", store.FetchRequest{Partitions: []int{1}})
	s.checkWaits(forEvents(events...), `event "b" is in flight in consumer`)
	result := s.beginWait(s.Context(), forEvents(events...))
	s.ack(last...)
	s.noError(result())
}

func waitBehindFailures(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Ordering: rheo.OrderingKey})
	failing := s.appendEvents(rheo.Event{ID: "failing", Key: "a"})
	s.retry("the bank is down", time.Hour, s.fetchAll("g", 1)...)
	later := s.appendEvents(rheo.Event{ID: "behind", Key: "a"}, rheo.Event{ID: "other", Key: "b"})
	s.ack(s.fetchAll("g", 3)...)
	s.noError(s.tryWait(later[1]))
	s.checkWaits(forEvents(failing...), "is waiting for a retry, after attempt 1 has failed: the bank is down")
	s.checkWaits(forEvents(later...), `event "behind"`)

	s.clock.Advance(2 * time.Hour)
	s.finishAll("g")
	s.noError(s.tryWait(failing[0], later[0]))
}

// When a group has per-key limits, a fetch moves new events into per-key queues without leasing them. Wait must not
// mistake those events for finished ones.
func waitBesidePausedKey(s *subject) {
	s.createStream(1, "g")
	group := s.stream.Group("g")
	s.noError(group.PauseKey(s.Context(), "large", "not paid", time.Time{}))
	backlog := s.appendEvents(slices.Repeat([]rheo.Event{{Key: "large"}}, 300)...)
	small := s.appendEvents(rheo.Event{ID: "small", Key: "small"})

	ctx, stop := context.WithCancel(s.Context())
	var consumer sync.WaitGroup
	defer consumer.Wait()
	defer stop()
	consumer.Go(func() {
		_ = rheo.NewConsumer(group, func(context.Context, *rheo.Delivery) error { return nil }, nil).Run(ctx)
	})
	s.noError(s.tryWait(small...))
	for _, e := range []rheo.Event{backlog[0], backlog[len(backlog)-1]} {
		s.checkWaits(forEvents(e), e.ID)
	}
}

func waitAmongMany(s *subject) {
	const failed = 1200 // enough that a store switches to its structure for many waiting events
	s.createWaiting(rheo.GroupConfig{}, failed, "ab")
	events := s.readPartition(0)
	s.replay("g", where("sequence", "=", failed/2))
	s.ack(s.fetchAll("g", failed/2)...)
	finished := []rheo.Event{events[failed/2-1], events[failed]}
	s.noError(s.tryWait(finished...))
	s.checkWaits(forEvents(append(finished, events[failed-1])...), events[failed-1].ID+`" is waiting for a retry`)
}

func waitForDeadLetter(s *subject) {
	s.createStream(1, "g")
	events := s.appendEvents(newEvents("a", "b", "c")...)
	deliveries := s.fetchAll("g", 1, 2, 3)
	result := s.beginWait(s.Context(), forEvents(events...))
	s.reject("no such customer", deliveries[1])
	var dead *rheo.DeadLetterError
	if err := result(); !errors.As(err, &dead) || !errors.Is(err, rheo.ErrDeadLetter) {
		s.Fatalf("the wait has ended with the error %v, want a dead letter", err)
	}
	equal(s, "the dead letter", dead.Letter.ID+": "+dead.Letter.Reason, "b: no such customer")

	s.ack(deliveries[0], deliveries[2])
	s.noError(s.tryWait(events[0], events[2]))
	_, err := s.stream.Group("g").Discard(s.Context(), dead.Letter)
	s.noError(err)
	s.noError(s.tryWait(events...))
}

func waitByID(s *subject) {
	s.createStream(4, "g")
	events := []rheo.Event{{ID: "o-1", Key: "alice"}, {ID: "without a key"}}
	s.appendEvents(events...)
	s.checkWaits(forEvents(events[0]), "has not been delivered yet")
	s.finishAll("g")
	s.noError(s.tryWait(events...))
	s.checkError("an unknown ID", s.tryWait(rheo.Event{ID: "o-2", Key: "alice"}), rheo.ErrNotFound)
	s.checkError("a sequence after the end", s.tryWait(rheo.Event{Sequence: 3}), rheo.ErrNotFound)
	s.checkInvalid("an event without an ID", s.tryWait(rheo.Event{Key: "alice"}), "ID")
}

// A store may drop an ID from its index while the event is still in the log, as Redis does after two days.
func waitByOldID(s *subject) {
	s.createStream(1, "g")
	events := []rheo.Event{{ID: "o-1", Key: "alice"}, {ID: "o-2", Key: "bob"}, {ID: "without a key"}}
	s.appendEvents(events...)
	s.clock.Advance(7 * 24 * time.Hour)
	s.appendEvents(rheo.Event{ID: "o-3", Key: "alice"})
	result := s.beginWait(s.Context(), forEvents(events[:2]...))
	s.finishAll("g")
	s.noError(result())
	s.noError(s.tryWait(events...))
	s.checkError("an unknown ID beside an old one", s.tryWait(events[0], rheo.Event{ID: "o-4", Key: "alice"}), rheo.ErrNotFound)
}

func waitForRemoved(s *subject) {
	s.createStream(1, "g")
	events := []rheo.Event{{ID: "removed", Key: "alice"}, {ID: "erased", Key: "bob"}}
	stored := s.appendEvents(slices.Clone(events)...)
	s.finishAll("g")
	s.trimAll(1)
	s.erase("bob")
	s.clock.Advance(7 * 24 * time.Hour)
	s.appendEvents(newEvent("later"))
	s.noError(s.tryWait(stored...))
	s.checkError("the ID of a removed event", s.tryWait(events[0]), rheo.ErrNotFound)
}

// Queries omit erased events, so only Scheduler.FindIDs can find one by its ID.
func waitByErasedID(s *subject) {
	s.createStream(1, "g")
	event := rheo.Event{ID: "erased", Key: "bob"}
	s.appendEvents(event)
	s.finishAll("g")
	s.erase("bob")
	s.clock.Advance(7 * 24 * time.Hour)
	s.appendEvents(newEvent("later"))
	s.noError(s.tryWait(event))
}

func waitForSkipped(s *subject) {
	s.createStream(1)
	s.createGroup("g", rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"alice", "bob"}}})
	events := s.appendEvents(rheo.Event{Key: "alice"}, rheo.Event{Key: "bob"}, rheo.Event{Key: "carol"}, rheo.Event{Key: "bob"})
	s.retry("down", time.Hour, s.fetchAll("g", 1, 2, 4)...)
	s.noError(s.tryWait(events[2]))
	result := s.beginWait(s.Context(), forEvents(events[1:]...))
	s.erase("bob")
	s.noError(result())
}

func waitForExcluded(s *subject) {
	s.createStream(1)
	order := rheo.Event{Type: "order", Payload: []byte(`{"total":5}`)}
	for _, filter := range []rheo.Filter{
		{Types: []string{"order"}},
		{Where: []rheo.Condition{{Field: "payload.total", Op: "exists"}}},
	} {
		s.createGroup("g", rheo.GroupConfig{Filter: filter})
		s.finishAll("g")
		events := s.appendEvents(rheo.Event{Type: "view"}, order, rheo.Event{Type: "view"})
		s.noError(s.tryWait(events[0], rheo.Event{ID: events[2].ID}))
		s.checkWaits(forEvents(events...), "has not been delivered yet")
		s.checkWaits(forEvents(rheo.Event{ID: "lost", Sequence: events[2].Sequence}), "has not been delivered yet")
		s.checkWaits(forPosition(rheo.End), "has not been delivered yet")

		s.finishAll("g")
		s.appendEvents(rheo.Event{Type: "view"}, rheo.Event{Type: "view"})
		s.noError(s.stream.Group("g").WaitFor(s.Context(), rheo.End))
		s.noError(s.stream.Group("g").Delete(s.Context()))
	}
}

func waitAfterReplay(s *subject) {
	s.createStream(1, "g")
	events := s.appendEvents(newEvents("a", "b", "c")...)
	s.finishAll("g")
	s.replay("g", sequencesFrom(2))
	s.noError(s.tryWait(events[0]))
	s.checkWaits(forEvents(events[2]), `event "c"`)

	deliveries := s.fetchAll("g", 2, 3)
	s.reject("bad", deliveries[0])
	s.ack(deliveries[1])
	s.repair("g", store.Redrive, nil)
	s.noError(s.tryWait(events[2]))
	s.checkWaits(forEvents(events[1]), `event "b"`)

	s.seek("g", rheo.Beginning)
	result := s.beginWait(s.Context(), forEvents(events[0]))
	s.finishAll("g")
	s.noError(result())
}

func waitForDeleted(s *subject) {
	s.createStream(1, "g")
	events := s.appendEvents(newEvent("a"))
	result := s.beginWait(s.Context(), forEvents(events...))
	s.noError(s.stream.Group("g").Delete(s.Context()))
	s.checkMissing("a wait during the deletion", result(), "group")
	s.checkMissing("a later wait", s.stream.Group("g").WaitFor(s.Context(), rheo.End), "group")
}

func waitForPosition(s *subject) {
	s.createStream(2, "g")
	s.noError(s.stream.Group("g").WaitFor(s.Context(), rheo.End))
	s.fillPartition(0, 1)
	s.fillPartition(1, 1)
	s.ack(s.fetchOnce("g", store.FetchRequest{Partitions: []int{0}})...)
	s.retry("down", time.Hour, s.fetchAll("g", 1)...)
	s.noError(s.stream.Group("g").WaitFor(s.Context(), "1.0"))
	s.checkWaits(forPosition(rheo.End), "event 1 of partition 1 is waiting for a retry, after attempt 1 has failed: down")

	result := s.beginWait(s.Context(), forPosition(rheo.End))
	s.fillPartition(0, 1) // WaitFor must ignore this later event
	s.repair("g", store.GiveUp, nil)
	s.noError(result())
}

func waitForTransactions(s *subject) {
	s.createStream(1, "g")
	rolledBack := s.beginTx()
	s.appendTx(rolledBack, "a")
	s.noError(rolledBack.Rollback())
	s.checkError("a wait after a rollback", s.tryWait(newEvent("a")), rheo.ErrNotFound)

	appending := s.beginTx()
	s.appendTx(appending, "a")
	s.noError(appending.Commit())
	result := s.beginWait(s.Context(), forEvents(newEvent("a")))
	deliveries := s.fetchAll("g", 1)
	acknowledging := s.beginTx()
	s.noError(errors.Join(s.settleTx(acknowledging, store.Acknowledge, deliveries...)...))
	s.noError(acknowledging.Commit())
	s.noError(result())
}

// A failover has lost three events, and their sequences now belong to other events: one finished, one dead-lettered and
// one waiting for a retry.
func waitForLost(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	d := s.fetchNext("g", 1, 2, 3)
	s.ack(d[0])
	s.reject("a secret of another customer", d[1])
	s.retry("a secret of another customer", time.Hour, d[2])
	for sequence := range int64(3) {
		s.checkError("a wait for a lost event", s.tryWait(rheo.Event{ID: "lost", Sequence: sequence + 1}), rheo.ErrNotFound)
	}
	if !hasInterface[rheo.Scheduler](withoutCrowd(s.store)) {
		return
	}
	s.appendEvents(rheo.Event{ID: "lost"})
	s.checkWaits(forEvents(rheo.Event{ID: "lost", Sequence: 1}), "has not been delivered")
	s.ack(s.fetchNext("g", 4)...)
	s.noError(s.tryWait(rheo.Event{ID: "lost", Sequence: 2}))
}
