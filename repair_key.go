package rheo

import (
	"context"
	"errors"
	"iter"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

// This file retries or gives up all waiting events of one key.

// RetryKeyNow is [Group.RetryNow] for the events with one key. It also ends a wait that a handler has asked for with [Throttle]. It returns how
// many events have waited for either. The rates of the group still apply, and so does a pause of the key; see [Group.ResumeKey].
//
// RetryKeyNow reads all pending events of the group. If it fails, call it again.
func (g *Group) RetryKeyNow(ctx context.Context, key string) (int64, error) {
	n, err := g.retryKeyNow(ctx, key)
	return n, g.wrapError("retry a key of", err)
}

func (g *Group) retryKeyNow(ctx context.Context, key string) (int64, error) {
	if err := g.checkKeyCall(ctx, key); err != nil {
		return 0, err
	}
	var undelayed int64
	retried, err := g.repairInSteps(ctx, store.RetryNow, g.findWaiting(ctx, key, func(e *PendingEvent) bool {
		if e.Until.IsZero() {
			undelayed++
		}
		return !e.Until.IsZero()
	}))
	if err != nil {
		return retried, err
	}
	wasThrottled, err := g.endKeyThrottle(ctx, key)
	if wasThrottled {
		retried += undelayed
	}
	return retried, markAmbiguous(err, true)
}

// endKeyThrottle ends a [Throttle] of a key, and reports whether there was one.
func (g *Group) endKeyThrottle(ctx context.Context, key string) (wasThrottled bool, err error) {
	endThrottle := func(_ rates.Scope, s *rates.State, now rates.Time) {
		wasThrottled = s.ThrottledUntil > now
		s.ThrottledUntil = 0
	}
	err = g.newLimitRecords(anyGroupID).Edit(ctx, endThrottle, rates.Key(key))
	if err == nil {
		err = g.openKeys(ctx, []string{key})
	}
	if errors.Is(err, ErrUnsupported) {
		return false, nil
	}
	return wasThrottled, err
}

// GiveUpKey makes dead letters of the pending events with one key, and returns how many. Use it if a customer is gone for good. It concerns
// events that have failed, and those that wait because of a rate, a throttle or a pause. It ignores events in flight, and those that no consumer
// has come to yet. Later events with the key are delivered as usual, unless the key is paused.
//
// GiveUpKey reads all pending events of the group. If it fails, call it again.
func (g *Group) GiveUpKey(ctx context.Context, key string) (int64, error) {
	var n int64
	err := g.checkKeyCall(ctx, key)
	if err == nil {
		n, err = g.repairInSteps(ctx, store.GiveUp, g.findWaiting(ctx, key, func(*PendingEvent) bool { return true }))
	}
	return n, g.wrapError("give up a key of", err)
}

// findWaiting yields the places of the selected pending events of a key that no consumer has.
func (g *Group) findWaiting(ctx context.Context, key string, isSelected func(*PendingEvent) bool) iter.Seq2[place, error] {
	return func(yield func(place, error) bool) {
		for event, err := range g.pendingEvents(ctx, 0) {
			if err != nil {
				yield(place{}, err)
				return
			}
			isWaiting := event.Key == key && event.Consumer == ""
			if isWaiting && isSelected(&event) && !yield(place{event.Partition, event.Sequence}, nil) {
				return
			}
		}
	}
}
