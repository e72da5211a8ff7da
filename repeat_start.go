package rheo

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// A job that runs at start must run once, whether ten processes start together or one restarts ten times. We get that
// from the log's idempotency: the event at start is the schedule's latest occurrence, under the ID that every release
// gives it. Once the store may have forgotten that ID, the scheduled event for the next occurrence stands in for it,
// because Repeat stores that event only after it has appended the occurrences before it.

// appendAtStart appends the current period's occurrence, unless that has been done. It must succeed before next is
// scheduled.
func (r *repetition) appendAtStart(ctx context.Context, info *StreamInfo, now, next time.Time) error {
	at := findLatestTime(r.times, now)
	id := r.idAt(at)
	// An import, or a copy to another number of partitions, places an event without a key by its ID instead of its name.
	copiedTo := partitionOf(cmp.Or(r.event.Key, id), info.Config.Partitions)
	found, err := r.stream.findLogged(ctx, r.stream.client.store, []ScheduledEvent{
		{Event: Event{ID: id, Partition: r.partition}},
		{Event: Event{ID: id, Partition: copiedTo}},
	})
	if err != nil || len(found) > 0 {
		return err
	}
	mayHaveForgotten := func(partition int) bool {
		return info.First[partition] > 1 || r.stream.client.store.Capabilities().ForgetsIDs && info.Last[partition] > 0
	}
	if mayHaveForgotten(r.partition) || mayHaveForgotten(copiedTo) {
		hasRun, err := r.isScheduled(ctx, next)
		if err != nil || hasRun {
			return err
		}
	}
	// An earlier process may have left an occurrence scheduled, which comes first or is even this one.
	if _, err := r.stream.AppendDue(ctx); err != nil {
		return err
	}
	event := r.eventAt(at)
	event.Timestamp = now // the period's start could make the event look overdue, and expire it early
	stored, err := r.stream.appendEvents(ctx, r.partition, []Event{event})
	if err == nil && stored[0].Sequence > 0 {
		r.logged = append(r.logged, loggedTime{at: at, sequence: stored[0].Sequence})
	}
	return err
}

// isScheduled reports whether any process has stored the occurrence as a scheduled event.
func (r *repetition) isScheduled(ctx context.Context, at time.Time) (bool, error) {
	id := r.idAt(at)
	request := store.ScheduledRequest{
		Stream: r.stream.name, AfterTime: storedTime(at), Until: at.Add(time.Microsecond), Limit: scheduledPageEvents, Bytes: scheduledPageBytes,
	}
	for {
		page, err := r.stream.client.store.Scheduled(ctx, request)
		if err != nil || len(page) == 0 {
			return false, err
		}
		if slices.ContainsFunc(page, func(e ScheduledEvent) bool { return e.ID == id }) {
			return true, nil
		}
		request.AfterTime = page[len(page)-1].At
		request.AfterVersion = page[len(page)-1].Version
	}
}
