package rheo

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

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
