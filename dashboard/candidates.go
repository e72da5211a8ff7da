package dashboard

import (
	"context"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/store"
)

// Each action has a function that lists the events to which it can apply. The selection then narrows them down.

func (d *Dashboard) listLetterCandidates(ctx context.Context, _ *rheo.GroupInfo, s *selection) (foundLetters, error) {
	const fewEvents = 20
	if len(s.Events) > 0 && len(s.Events) <= fewEvents && s.Search.IsEmpty() {
		letters, err := d.findLettersAt(ctx, s.groupID, s.Events)
		return foundLetters{failures: letters}, err
	}
	return d.deadLetters(ctx, s.groupID, &s.Search)
}

// findLettersAt reads only the dead letters at the given positions, ignoring duplicates.
func (d *Dashboard) findLettersAt(ctx context.Context, id groupID, positions []position) (found []failure, err error) {
	for i, at := range positions {
		if slices.Contains(positions[:i], at) {
			continue
		}
		for letter, err := range d.group(id).DeadLetters(ctx, at.filter()) {
			if err != nil {
				return nil, err
			}
			found = append(found, newFailure(id, &letter.Event, letter.Attempts, letter.Reason, letter.FailedAt))
		}
	}
	return found, nil
}

// listFailed returns the events that have failed and aren't in flight.
func (d *Dashboard) listFailed(ctx context.Context, _ *rheo.GroupInfo, s *selection) (foundLetters, error) {
	return d.listPending(ctx, s.groupID, false, isRetry)
}

// listUnfinished returns all pending events instead of only those in flight, because the selected event may have failed
// or finished a step since the user saw it.
func (d *Dashboard) listUnfinished(ctx context.Context, _ *rheo.GroupInfo, s *selection) (foundLetters, error) {
	if len(s.Events) == 0 {
		return foundLetters{}, fmt.Errorf("%w: events in flight can only be selected one by one", rheo.ErrInvalid)
	}
	return d.listPending(ctx, s.groupID, false, func(e *rheo.PendingEvent) bool {
		return !e.GivenUp && slices.Contains(s.Events, positionOf(&e.Event))
	})
}

func (d *Dashboard) listRetryable(ctx context.Context, g *rheo.GroupInfo, s *selection) (foundLetters, error) {
	limits, err := d.group(s.groupID).Limits(ctx, store.MaxBatch)
	if err != nil {
		return foundLetters{}, err
	}
	return d.listPending(ctx, s.groupID, len(limits) > 0, d.checkRetryable(g, limits))
}

// checkRetryable returns a function that reports whether an event would start if its delay ended. One that hasn't failed
// counts only while a circuit breaker is open, because otherwise its handler has asked for the delay.
func (d *Dashboard) checkRetryable(g *rheo.GroupInfo, limits []rheo.Limit) func(*rheo.PendingEvent) bool {
	isStopped := make(map[string]bool)
	for _, limit := range limits {
		isStopped[limit.Key] = limit.Key != "" && limit.Kind != rheo.LimitRate
	}
	hasOpenBreaker := len(d.listHolds(g)) > 0
	return func(e *rheo.PendingEvent) bool {
		return isDelayed(e) && (e.Attempts > 0 || hasOpenBreaker) && !isStopped[e.Key]
	}
}

func isDelayed(e *rheo.PendingEvent) bool { return e.Consumer == "" && !e.Until.IsZero() }

// listDelayedOfKey returns the key's events that are waiting for their next attempt, or for the end of a throttle.
func (d *Dashboard) listDelayedOfKey(ctx context.Context, g *rheo.GroupInfo, s *selection) (foundLetters, error) {
	limit, err := findKeyLimit(ctx, d.group(s.groupID), s.Search.Key)
	if err != nil {
		return foundLetters{}, err
	}
	if limit.Kind == rheo.LimitThrottle {
		return d.listWaitingOfKey(ctx, g, s)
	}
	isRetryable := d.checkRetryable(g, nil)
	return d.listPending(ctx, s.groupID, true, func(e *rheo.PendingEvent) bool { return e.Key == s.Search.Key && isRetryable(e) })
}

func (d *Dashboard) listWaitingOfKey(ctx context.Context, _ *rheo.GroupInfo, s *selection) (foundLetters, error) {
	return d.listPending(ctx, s.groupID, true, func(e *rheo.PendingEvent) bool { return e.Key == s.Search.Key && e.Consumer == "" })
}

// listPending returns the pending events that isWanted accepts. Unless it needs their keys, it reads only a sample of them
// from the log.
func (d *Dashboard) listPending(ctx context.Context, id groupID, needsKeys bool, isWanted func(*rheo.PendingEvent) bool) (found foundLetters, err error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	events := d.group(id).Pending(ctx)
	if !needsKeys {
		events = func(yield func(rheo.PendingEvent, error) bool) { samplePages(ctx, d.group(id), yield) }
	}
	for e, err := range events {
		if err != nil || len(found.failures) == maxCounted {
			found.isCut = true
			return found, ignoreTimeout(err, len(found.failures))
		}
		if isWanted(&e) {
			found.failures = append(found.failures, newFailure(id, &e.Event, e.Attempts, e.LastError, e.Until))
		}
	}
	return found, nil
}

// samplePages is like [rheo.Group.SamplePending], but continues to the last pending event.
func samplePages(ctx context.Context, group *rheo.Group, yield func(rheo.PendingEvent, error) bool) {
	const readsPerPage = 3
	request := store.PendingRequest{Limit: store.MaxBatch}
	for {
		page, err := rheohook.Funcs.SamplePending(group, ctx, request, readsPerPage)
		if err != nil {
			yield(rheo.PendingEvent{}, err)
			return
		}
		for i := range page {
			if !yield(page[i], nil) {
				return
			}
			request.AfterPartition = page[i].Partition
			request.AfterSequence = page[i].Sequence
		}
		if len(page) < request.Limit {
			return
		}
	}
}
