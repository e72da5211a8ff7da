package rheo

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// The store tracks only the sequence number and delivery state of a pending event, so this file joins in the content
// from the log. It also contains the calls that retry or give up pending events by hand.

// PendingEvent is an event that a group has started but not finished.
type PendingEvent struct {
	Event
	// Attempts is the number of failed attempts, and LastError is the most recent error.
	Attempts  int    `json:"attempts"`
	LastError string `json:"last_error,omitempty"`
	// Progress is the value that the handler last passed to [Continue].
	Progress string `json:"progress,omitempty"`
	// GivenUp is true after [Group.GiveUpInFlight]. The event becomes a dead letter when its handler has stopped.
	GivenUp bool `json:"given_up,omitempty"`
	// Consumer is the process that holds the lease. It is empty if the event is waiting.
	Consumer string `json:"consumer,omitempty"`
	// Until is when the lease on an event in flight will expire unless it is renewed. For a waiting event, it is when
	// the next attempt is due. Until is zero if the event is just waiting for a free consumer.
	Until time.Time `json:"until,omitzero"`
}

// Pending returns the events that are in flight or waiting for their next attempt, ordered by partition and
// sequence number. Use it to find out what is holding a group up.
func (g *Group) Pending(ctx context.Context) iter.Seq2[PendingEvent, error] {
	return func(yield func(PendingEvent, error) bool) {
		for event, err := range g.pendingEvents(ctx) {
			if !yield(event, g.wrapError("read the pending events of", err)) {
				return
			}
		}
	}
}

const pendingPage = 500

// pendingEvents yields the group's pending events in log order.
func (g *Group) pendingEvents(ctx context.Context) iter.Seq2[PendingEvent, error] {
	return func(yield func(PendingEvent, error) bool) {
		r := store.PendingRequest{Stream: g.stream.name, Group: g.name, Limit: pendingPage}
		size := newExactPageSize(pendingPage)
		err := g.checkCall(ctx)
		for err == nil {
			var page []store.PendingEvent
			page, err = g.stream.client.store.Pending(ctx, r)
			isLast := len(page) < pendingPage
			for len(page) > 0 && err == nil {
				n := countNear(page, size.count, maxPendingStep)
				var events []PendingEvent
				events, err = g.readPending(ctx, page[:n])
				bytes := 0
				for i := range events {
					bytes += sizeOf(&events[i].Event)
					if !yield(events[i], nil) {
						return
					}
				}
				size.adaptToBytes(len(events), bytes)
				r.AfterPartition = page[n-1].Partition
				r.AfterSequence = page[n-1].Sequence
				page = page[n:]
			}
			if err == nil && isLast {
				return
			}
		}
		yield(PendingEvent{}, err)
	}
}

// maxPendingStep is the largest gap between pending events that is cheaper to read through than to skip with an extra
// round trip.
const maxPendingStep = 32

// countNear returns how many of the leading events one read can cover: they share a partition, are at most maxStep
// apart, and span at most limit sequence numbers.
func countNear(events []store.PendingEvent, limit int, maxStep int64) int {
	n := 1
	first := &events[0]
	for ; n < len(events); n++ {
		if e := &events[n]; e.Partition != first.Partition || e.Sequence > events[n-1].Sequence+maxStep || e.Sequence >= first.Sequence+int64(limit) {
			break
		}
	}
	return n
}

// readPending loads the content of neighboring pending events with one read, omitting events that no longer exist.
func (g *Group) readPending(ctx context.Context, states []store.PendingEvent) ([]PendingEvent, error) {
	first := states[0]
	last := states[len(states)-1]
	events, err := g.stream.client.store.Read(ctx, store.ReadRequest{
		Stream: g.stream.name, Partition: first.Partition, After: first.Sequence - 1, Limit: int(last.Sequence-first.Sequence) + 1,
	})
	var pending []PendingEvent
	for i := range events {
		at, found := slices.BinarySearchFunc(states, events[i].Sequence, func(s store.PendingEvent, n int64) int { return cmp.Compare(s.Sequence, n) })
		if found {
			pending = append(pending, newPendingEvent(&events[i], &states[at]))
		}
	}
	return pending, err
}

func newPendingEvent(e *Event, state *store.PendingEvent) PendingEvent {
	pending := PendingEvent{Event: *e, Attempts: state.Attempts, GivenUp: state.GivenUp, Consumer: state.Consumer, Until: state.Until}
	pending.LastError, pending.Progress = lease.SplitProgress(state.LastError)
	return pending
}

// RetryNow makes all failed events, and all events deferred by a circuit breaker, due immediately. It returns the
// number affected, and does not reset their attempt counts. Call it after you have fixed the cause of the failures.
// To retry a single event, pass its ID to [Group.Replay].
func (g *Group) RetryNow(ctx context.Context) (int64, error) {
	err := g.checkCall(ctx)
	if err != nil {
		return 0, g.wrapError("retry events of", err)
	}
	n, err := g.stream.client.store.Repair(ctx, store.RepairRequest{Stream: g.stream.name, Group: g.name, Action: store.RetryNow})
	return n, g.wrapError("retry events of", err)
}

func (g *Group) retryEventsNow(ctx context.Context, events ...PendingEvent) (int, error) {
	n, err := g.repairEvents(ctx, store.RetryNow, offsetsOfPending(events))
	return n, g.wrapError("retry events of", err)
}

// GiveUp moves events that are waiting for their next attempt to the dead-letter queue, and returns the number moved.
// Get the events from [Group.Pending]. GiveUp ignores events that are finished or in flight. To give up on an event in
// flight, use [Group.GiveUpInFlight].
func (g *Group) GiveUp(ctx context.Context, events ...PendingEvent) (int, error) {
	n, err := g.repairEvents(ctx, store.GiveUp, offsetsOfPending(events))
	return n, g.wrapError("give up events of", err)
}

func offsetsOfPending(events []PendingEvent) []offset {
	offsets := make([]offset, len(events))
	for i := range events {
		offsets[i] = offset{events[i].Partition, events[i].Sequence}
	}
	return offsets
}

// GiveUpInFlight is like [Group.GiveUp], but also gives up on events that are in flight. Use it to cancel a long
// job, such as an export. It returns the number of events affected without waiting for their handlers.
//
// The handler's context is cancelled within five seconds with the cause [ErrGivenUp], and [AckTx] fails
// immediately. The event becomes a dead letter when the handler returns, even if it returns nil. Until then it
// remains in flight, so in an ordered group the next event for its key or partition does not start. If the
// handler's process has died, the event remains in flight until its lease expires, and becomes a dead letter at the
// group's next fetch.
//
// If the handler has already called AckTx, the outcome depends on the store. On PostgreSQL, its commit fails. On MySQL,
// SQLite and MongoDB, GiveUpInFlight waits for the transaction and leaves the event alone if it commits. On SQLite,
// which allows only one writer, GiveUpInFlight waits for any write transaction.
//
// A custom store that does not support this operation returns [ErrUnsupported].
func (g *Group) GiveUpInFlight(ctx context.Context, events ...PendingEvent) (int, error) {
	const action = "give up events of"
	if err := g.checkCall(ctx); err != nil {
		return 0, g.wrapError(action, err)
	}
	if !g.stream.client.store.Capabilities().StopsHandlers {
		return 0, g.wrapError(action, fmt.Errorf("%w: this store cannot give up events in flight; use GiveUp once they are waiting", ErrUnsupported))
	}
	n, err := g.repairEvents(ctx, store.GiveUpInFlight, offsetsOfPending(events))
	return n, g.wrapError(action, err)
}

// ErrGivenUp is the cause with which a handler's context is cancelled when [Group.GiveUpInFlight] is called for its
// event. That cause always matches [ErrStaleLease] as well.
//
// A handler sees ErrGivenUp only if it is still running a few seconds after the call to GiveUpInFlight. A short step
// rarely runs that long, so use [Group.WatchDeadLetters] for cleanup.
var ErrGivenUp = store.ErrGivenUp

// One store call lists the states of thousands of pending events, but their IDs and keys may be scattered across the
// log. Monitoring can't afford a read per event, so it reads only a few ranges.

// SamplePending is a version of [Group.Pending] for status pages. It returns the first 10,000 pending events without
// their payloads and metadata, and makes at most 11 store calls, no matter how widely the events are scattered across
// the log.
//
// The partition, sequence number and delivery state are set for every event. The ID, type, key and timestamp are set
// only for a sample of the events, so you can recognize the others by their empty ID. If a store call fails,
// SamplePending returns the events that it has read so far along with the error.
func (g *Group) SamplePending(ctx context.Context) ([]PendingEvent, error) {
	const reads = 10
	return g.samplePending(ctx, store.PendingRequest{Limit: store.MaxBatch}, reads)
}

// samplePending sets the stream and group in r, and reads the log at most the given number of times.
func (g *Group) samplePending(ctx context.Context, r store.PendingRequest, reads int) ([]PendingEvent, error) {
	const action = "read the pending events of"
	if err := g.checkCall(ctx); err != nil {
		return nil, g.wrapError(action, err)
	}
	began := time.Now()
	r.Stream = g.stream.name
	r.Group = g.name
	states, err := g.stream.client.store.Pending(ctx, r)
	if err != nil {
		return nil, g.wrapError(action, err)
	}
	sample, err := g.readSample(ctx, slices.Clone(states), reads, began)
	events := make([]PendingEvent, len(states))
	for i := range states {
		s := &states[i]
		e, isRead := sample[offset{s.Partition, s.Sequence}]
		if !isRead {
			e = Event{Stream: g.stream.name, Partition: s.Partition, Sequence: s.Sequence}
		}
		events[i] = newPendingEvent(&e, s)
	}
	return events, g.wrapError(action, err)
}

// readSample starts with the event that has failed most often, so that a single poison message is always included.
// After that, it reads where most events are waiting. It modifies unread.
//
// A slow store gets fewer reads: the sample ends once it has used a quarter of the time between began and the deadline.
func (g *Group) readSample(ctx context.Context, unread []store.PendingEvent, reads int, began time.Time) (map[offset]Event, error) {
	sample := make(map[offset]Event)
	size := newExactPageSize(pendingPage)
	start := findMostAttempts(unread)
	for ; reads > 0 && len(unread) > 0; reads-- {
		end := start + countNear(unread[start:], size.count, pendingPage)
		events, err := g.readPending(ctx, unread[start:end])
		if err != nil {
			return sample, err
		}
		bytes := 0
		for i := range events {
			e := events[i].Event
			bytes += sizeOf(&e)
			e.Payload = nil
			e.Metadata = nil
			sample[offset{e.Partition, e.Sequence}] = e
		}
		if deadline, ok := ctx.Deadline(); ok && time.Since(began) > deadline.Sub(began)/4 {
			break
		}
		size.adaptToBytes(len(events), bytes)
		unread = slices.Delete(unread, start, end)
		start = findFullestPartition(unread)
	}
	return sample, nil
}

func findMostAttempts(events []store.PendingEvent) (index int) {
	for i := range events {
		if events[i].Attempts > events[index].Attempts {
			index = i
		}
	}
	return index
}

// findFullestPartition returns the index at which the partition with the most events starts.
func findFullestPartition(events []store.PendingEvent) (index int) {
	var start, most int
	for i := range events {
		if events[i].Partition != events[start].Partition {
			start = i
		}
		if i-start > most {
			most = i - start
			index = start
		}
	}
	return index
}
