package rheo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/consumer/lease"
)

// Wait lets a request read its own write from a table that a group maintains. Each call has a waiter, and one
// goroutine per group polls for all of its waiters (group_wait_poll.go). docs/design/search.md has an example.

// ErrDeadLetter is returned by [Group.Wait] when the event has become a dead letter. See [DeadLetterError] for the
// reason.
var ErrDeadLetter = errors.New("dead letter")

// DeadLetterError is the error that [Group.Wait] returns when an event that you are waiting for has become a dead
// letter. The error identifies the event, says why the group gave up on it, and wraps [ErrDeadLetter].
type DeadLetterError struct {
	Letter DeadLetter
}

// Error names the event and the reason.
func (e *DeadLetterError) Error() string {
	return fmt.Sprintf("event %q is a %v: %s", e.Letter.ID, ErrDeadLetter, e.Letter.Reason)
}

// Unwrap returns [ErrDeadLetter].
func (e *DeadLetterError) Unwrap() error { return ErrDeadLetter }

// Wait blocks until the group has finished the given events, in any process. Use it to read your own writes from a
// table that the group maintains. Failures of other events do not delay Wait, unless the group's [Ordering] requires
// those events to finish first.
//
//	stored, err := orders.Append(ctx, placed)
//	...
//	err = search.Wait(ctx, stored...)
//
// Because [Stream.AppendTx] does not return the stored events, give your event an ID and pass it to Wait after the
// commit. An event without a sequence number is looked up by its key and ID.
//
// An event also counts as finished if the group's filter excludes it, if it was erased, or if its dead letter was
// discarded. If an event is replayed, Wait blocks until the group has finished it again.
//
// Give ctx a deadline, because retries can take hours and Wait keeps trying while the store is unreachable.
// Concurrent calls for the same client and group share their reads. Wait can return these errors:
//   - [ErrDeadLetter]: the group gave up on one of the events. The error is a [*DeadLetterError].
//   - The context's error, with a message that explains why the event is still waiting. The group will handle the event
//     later. With [GroupConfig].StrictOrder, this is also the result for a rejected event, and the message includes
//     the handler's error.
//   - [ErrNotFound]: the group does not exist or was deleted, or the event is not in the stream, for example after a
//     rollback or failover. Wait compares IDs, so it is not fooled when another event reuses a lost event's sequence
//     number. A lookup by ID may also miss an event that retention has removed. Such a lookup finds an erased event
//     only if the store implements [Scheduler]. A scheduled event is not in the stream until it is due, but
//     [Group.StateOf] finds it.
//   - [ErrInvalid]: an event has neither a sequence number nor an ID, or the call would deadlock. A deadlock arises
//     when ctx belongs to one of this group's handlers and the event cannot finish until that handler returns.
func (g *Group) Wait(ctx context.Context, events ...Event) error {
	return g.wrapError("wait for", g.waitForEvents(ctx, events))
}

func (g *Group) waitForEvents(ctx context.Context, events []Event) error {
	if err := g.checkCall(ctx); err != nil || len(events) == 0 {
		return err
	}
	awaited := make([]awaitedEvent, len(events))
	for i := range events {
		e := &events[i]
		if err := g.stream.checkFindable(e); err != nil {
			return nameEvent(e, i, len(events), err)
		}
		awaited[i] = awaitedEvent{id: e.ID, key: e.Key, offset: offset{e.Partition, e.Sequence}}
	}
	for {
		err := g.stream.client.watches.wait(ctx, g, newEventWaiter(ctx, g, awaited))
		var unknown *unknownIDsError
		if !errors.As(err, &unknown) {
			return err
		}
		awaited = unknown.events
		if err := g.stream.searchSequences(ctx, awaited); err != nil {
			return err
		}
	}
}

// WaitFor blocks until the group has finished every event before the position. [End] is the end of the stream at
// the time of the call, so later events do not prolong the wait. Use it to find out when a new group has caught up:
//
//	err := searchV2.WaitFor(ctx, rheo.End)
//
// A failing event delays WaitFor until it succeeds or becomes a dead letter. Dead letters count as finished, so check
// [GroupInfo].DeadLetters afterwards. Events that the group's filter excludes also count as finished, although they may
// show as lag until the group has skipped them.
//
// WaitFor returns the same errors as [Group.Wait], except for [ErrDeadLetter]. It also returns [ErrUnavailable] if the
// store is unreachable at the start, when it looks up the position.
func (g *Group) WaitFor(ctx context.Context, position Position) error {
	return g.wrapError("wait for", g.waitForPosition(ctx, position))
}

func (g *Group) waitForPosition(ctx context.Context, position Position) error {
	if err := g.checkCall(ctx); err != nil {
		return err
	}
	through, err := g.stream.resolvePosition(ctx, position)
	if err != nil {
		return err
	}
	return g.stream.client.watches.wait(ctx, g, newPositionWaiter(ctx, g, through))
}

// After each poll, a waiter either ends or records what it is still waiting for, so that a timeout can say "event o-17
// is waiting for a retry, after attempt 3 has failed".
//
// A waiter also detects the deadlock of a handler that waits for its own event, using the leases that every handler's
// context carries.

// waiter is the state of one call to [Group.Wait] or [Group.WaitFor].
type waiter struct {
	ids      []string       // the awaited event IDs
	handling []*lease.Lease // the caller's own leases, if it is a handler of this group
	since    time.Time

	// Only the [groupWatch] goroutine uses these fields:
	events  []awaitedEvent // for Wait: the events not yet finished
	through []int64        // for WaitFor: the last sequence number to wait for, by partition
	groupID string         // as of the first poll
	polls   int            // number of completed polls
	isDone  bool

	result   chan error                   // receives one value
	obstacle atomic.Pointer[waitObstacle] // nil until the first poll completes
}

func newEventWaiter(ctx context.Context, g *Group, events []awaitedEvent) *waiter {
	w := newWaiter(ctx, g)
	for _, e := range events {
		w.events = append(w.events, e)
		w.ids = append(w.ids, e.id)
	}
	return w
}

func newPositionWaiter(ctx context.Context, g *Group, through []int64) *waiter {
	w := newWaiter(ctx, g)
	w.through = through
	return w
}

func newWaiter(ctx context.Context, g *Group) *waiter {
	w := &waiter{since: time.Now(), result: make(chan error, 1)}
	if leases := lease.FromContext(ctx); len(leases) > 0 && isSameGroup(groupOf(consumer.RunOf(leases[0])), g) {
		w.handling = leases
	}
	return w
}

func (w *waiter) awaitResult(ctx context.Context) error {
	select {
	case err := <-w.result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %s", ctx.Err(), w.obstacle.Load().String())
	}
}

func (w *waiter) noteFailedPoll(err error) { w.obstacle.Store(&waitObstacle{err: err}) }

// end delivers the result. Only the first call has an effect.
func (w *waiter) end(err error) {
	if !w.isDone {
		w.isDone = true
		w.result <- err
	}
}

// checkGroup fails if the group was recreated, or if an awaited event lies beyond the end of the stream.
func (w *waiter) checkGroup(info *GroupInfo) error {
	if w.groupID == "" {
		w.groupID = info.ID
	}
	if info.ID != w.groupID || w.through != nil && len(w.through) != len(info.Partitions) {
		return errGroupReplaced
	}
	for i := range w.events {
		e := &w.events[i]
		if e.sequence > 0 && (e.partition >= len(info.Partitions) || e.sequence > info.Partitions[e.partition].Last) {
			return fmt.Errorf("%w: the stream does not have %v; it is from another stream, or the database has lost it", ErrNotFound, e)
		}
	}
	return nil
}

// listAwaited returns the events whose state the next poll must read. For WaitFor, that is at most one event: the first
// unfinished one in a partition that is behind. It prefers the partition with the most waiting events, because their
// errors explain a long wait.
func (w *waiter) listAwaited(info *GroupInfo) []awaitedEvent {
	if w.through == nil {
		return w.events
	}
	var first []awaitedEvent
	for partition, sequence := range w.through {
		p := &info.Partitions[partition]
		if p.Frontier < sequence && (len(first) == 0 || p.Retrying > info.Partitions[first[0].partition].Retrying) {
			first = []awaitedEvent{{offset: offset{partition, p.Frontier + 1}}}
		}
	}
	return first
}

// update applies the result of a poll, and either ends the wait or records what is blocking it.
func (w *waiter) update(snapshot *groupSnapshot) {
	for i := range w.events {
		if letter, isDead := snapshot.deadLetters[w.events[i].offset]; isDead {
			w.end(&DeadLetterError{Letter: letter})
			return
		}
	}
	w.events = slices.DeleteFunc(w.events, func(e awaitedEvent) bool { return snapshot.finished[e.offset] })
	left := w.listAwaited(&snapshot.info)
	if len(left) == 0 {
		w.end(nil)
		return
	}
	for _, l := range w.handling {
		if !l.IsDecided() && w.needsLease(l, &snapshot.info.Config) {
			w.end(fmt.Errorf("%w: the wait can never end, because it needs the handler of event %q to return, and this handler is the caller",
				ErrInvalid, l.Event.ID))
			return
		}
	}
	w.polls++
	w.obstacle.Store(&waitObstacle{event: left[0], progress: &snapshot.groupProgress})
}

// needsLease reports whether the wait can't end until the handler that holds l returns.
func (w *waiter) needsLease(l *lease.Lease, config *GroupConfig) bool {
	own := offset{l.Event.Partition, l.Event.Sequence}
	if w.through != nil {
		return own.partition < len(w.through) && own.sequence <= w.through[own.partition]
	}
	isOnePerKey := l.Key != "" && (config.Ordering == OrderingKey || config.MaxPerKey == 1)
	return slices.ContainsFunc(w.events, func(e awaitedEvent) bool {
		if e.partition != own.partition || e.sequence < own.sequence {
			return false
		}
		return e.sequence == own.sequence || config.Ordering == OrderingPartition || isOnePerKey && e.key == l.Key
	})
}

func withoutDone(waiters []*waiter) []*waiter {
	return slices.DeleteFunc(slices.Clone(waiters), func(w *waiter) bool { return w.isDone })
}

func isAtSecondPoll(w *waiter) bool { return w.polls == 1 }

// lacksSequences reports whether any event is known only by its ID, as after AppendTx. group_wait_event.go fills in the
// sequence number, and corrects it after a failover.
func lacksSequences(w *waiter) bool {
	return slices.ContainsFunc(w.events, func(e awaitedEvent) bool { return e.sequence == 0 })
}

// waitObstacle records why the last poll did not end a wait: either the store failed, or an event is unfinished.
type waitObstacle struct {
	err      error
	event    awaitedEvent
	progress *groupProgress
}

// String explains the obstacle. The receiver may be nil.
func (o *waitObstacle) String() string {
	switch {
	case o == nil:
		return "the store has not answered yet"
	case o.err != nil:
		return "cannot read the progress of the group: " + o.err.Error()
	}
	info := &o.progress.info
	text := o.event.String() + " " + o.describeEvent()
	switch {
	case info.Paused != "":
		return fmt.Sprintf("%s; the group is paused: %s", text, info.Paused)
	case len(info.Holds) > 0:
		return fmt.Sprintf("%s; consumers hold events back, because they %s", text, explainHold(&info.Holds[0]))
	case !info.HasConsumers && info.InFlight == 0:
		return text + "; no consumer of the group has reported that it is running"
	case info.HasLimits:
		return text + "; the group has a rate, or a key that is throttled or paused"
	}
	return text
}

func (o *waitObstacle) describeEvent() string {
	if o.event.sequence == 0 {
		return "is committed, and has no sequence yet"
	}
	partition := &o.progress.info.Partitions[o.event.partition]
	pending, isPending := o.progress.pending[o.event.offset]
	lastError, _ := lease.SplitProgress(pending.LastError)
	switch {
	case !isPending && partition.Blocked != "":
		return "has not been delivered yet: " + partition.Blocked
	case !isPending:
		return fmt.Sprintf("has not been delivered yet; unfinished events in its partition: %d", partition.Unfinished)
	case pending.GivenUp:
		return "was given up, and becomes a dead letter when its handler has stopped"
	case pending.Consumer != "" && pending.Attempts > 0:
		return fmt.Sprintf("is in flight in %s, after attempt %d has failed: %s", pending.Consumer, pending.Attempts, lastError)
	case pending.Consumer != "" && partition.InFlight > 1 && o.progress.info.Config.Ordering != OrderingNone:
		return "is in flight in " + pending.Consumer + ", where it may wait behind an earlier event"
	case pending.Consumer != "":
		return "is in flight in " + pending.Consumer
	case pending.Attempts > 0:
		return fmt.Sprintf("is waiting for a retry, after attempt %d has failed: %s", pending.Attempts, lastError)
	case !pending.Until.IsZero():
		return "is deferred until " + pending.Until.Format(time.RFC3339)
	}
	return "is waiting for its turn, behind earlier events of its key or for a free consumer"
}
