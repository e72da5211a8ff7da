package rheo

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/store"
)

// A job that runs at start must run once, whether ten processes start together or one restarts ten times. We get that
// from the log's idempotency: the event at start is the schedule's latest occurrence, under the ID that every release
// gives it. Once the store may have forgotten that ID, the scheduled event for the next occurrence stands in for it,
// because Repeat stores that event only after it has appended the occurrences before it.

// StartingNow makes [Stream.Repeat] also append an event when it starts, unless the current period already has one. A
// period lasts from one time of the schedule to the next.
//
//	err := jobs.Repeat(ctx, "prune", rheo.StartingNow(rheo.Every(24*time.Hour)), prune)
//
// The event is appended once, however many processes start, and a restart within the same period does not append
// another. Its ID is that of the occurrence that opened the period, but its timestamp is the current time. The
// following occurrences keep their usual times, so the first may come soon after the start.
func StartingNow(times Recurrence) Recurrence {
	if _, ok := times.(startingNow); ok || times == nil {
		return times
	}
	return startingNow{times}
}

type startingNow struct{ Recurrence }

// appendAtStart appends the current period's occurrence, unless that has been done. It must succeed before next is
// scheduled.
func (r *repetition) appendAtStart(ctx context.Context, info *StreamInfo, now, next time.Time) error {
	at := findLatestTime(r.times, now)
	sequences, err := r.findSequences(ctx, []time.Time{at})
	if err != nil || len(sequences) > 0 {
		return err
	}
	mayBeForgotten := info.First[r.partition] > 1 || r.stream.client.store.Capabilities().ForgetsIDs && info.Last[r.partition] > 0
	if mayBeForgotten {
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

// findLatestTime returns the schedule's last time that is not after now. A schedule only tells us the next time, so we
// look back further and further, and then bisect. If there is no such time, all processes use the Unix epoch instead.
func findLatestTime(times Recurrence, now time.Time) time.Time {
	const longestPeriod = 20 * 365 * oneDay
	findDueAfter := func(t time.Time) (next time.Time, ok bool) {
		next = times.Next(t.UTC())
		return next, next.After(t) && !next.After(now)
	}
	var latest time.Time
	for back := time.Second; latest.IsZero(); back *= 2 {
		if back > longestPeriod {
			return time.Unix(0, 0)
		}
		if next, ok := findDueAfter(now.Add(-back)); ok {
			latest = next
		}
	}
	for end := now; end.After(latest); { // no time lies after end, up to now
		middle := latest.Add(end.Sub(latest) / 2)
		if next, ok := findDueAfter(middle); ok {
			latest = next
		} else {
			end = middle
		}
	}
	return latest
}
