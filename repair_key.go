package rheo

import (
	"context"
	"errors"
	"iter"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

// RetryKeyNow is like [Group.RetryNow] for a single key, and also lifts any [Throttle] on that key. It returns the
// number of events that were waiting for a retry or for the throttle. The group's rate limits still apply, and a
// paused key stays paused; see [Group.ResumeKey].
//
// RetryKeyNow scans all of the group's pending events. If it fails, call it again.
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

// GiveUpKey moves one key's pending events to the dead-letter queue, and returns the number moved. Use it when a
// customer is gone for good. It covers events that have failed or are held back by a rate limit, throttle or pause,
// but not events that are in flight or that the group has not reached yet. Later events with the key are delivered
// as usual unless the key is paused.
//
// GiveUpKey scans all of the group's pending events. If it fails, call it again.
func (g *Group) GiveUpKey(ctx context.Context, key string) (int64, error) {
	var n int64
	err := g.checkKeyCall(ctx, key)
	if err == nil {
		n, err = g.repairInSteps(ctx, store.GiveUp, g.findWaiting(ctx, key, func(*PendingEvent) bool { return true }))
	}
	return n, g.wrapError("give up a key of", err)
}

// findWaiting yields the offsets of the key's pending events that are not in flight and that isSelected accepts.
func (g *Group) findWaiting(ctx context.Context, key string, isSelected func(*PendingEvent) bool) iter.Seq2[offset, error] {
	return func(yield func(offset, error) bool) {
		for event, err := range g.pendingEvents(ctx, 0) {
			if err != nil {
				yield(offset{}, err)
				return
			}
			isWaiting := event.Key == key && event.Consumer == ""
			if isWaiting && isSelected(&event) && !yield(offset{event.Partition, event.Sequence}, nil) {
				return
			}
		}
	}
}
