package consumer

import (
	"cmp"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/timing"
)

// Fetches skip a throttled key or group, so a drain could mistake a throttle for the end of its backlog. To avoid that:
//
//   - If a throttle ends within DrainWait, the drain waits for it and fetches again. Until then, it can't be ended by
//     an empty fetch (followThrottles), idle handlers (postponeEnd) or a lull (isAwaited).
//   - It leaves the events of a longer throttle to the next run. If that throttle stops the whole group, the drain ends
//     as soon as it has no leases.
//
// Consecutive throttles count as one until a backlog event makes progress. Otherwise a service that always answers "try
// again in a second" would keep a drain running forever.

// throttleMargin allows time for the store to save a throttle, and for the limiter to notice its end.
const throttleMargin = time.Second

// drainThrottles tracks the throttles that a drain has seen. Drain.mu guards it.
type drainThrottles struct {
	maxWait    time.Duration // ConsumerOptions.DrainWait
	firstAt    time.Time     // start of the first throttle since the last progress
	endsAt     time.Time     // when all awaited throttles have ended, including throttleMargin
	isAwaited  bool          // the drain has yet to fetch after endsAt
	stopsGroup bool          // the whole group is throttled for longer than maxWait
}

// noteStored records the throttles that are already in the store when the drain starts.
func (t *drainThrottles) noteStored(ends []time.Time) {
	for _, end := range ends {
		if time.Until(end) <= t.maxWait {
			t.await(end)
		}
	}
}

// noteThrottle records a handler's throttle, and reports whether the drain will wait for it.
func (t *drainThrottles) noteThrottle(s *lease.Settlement) bool {
	now := time.Now()
	t.firstAt = cmp.Or(t.firstAt, now)
	end := now.Add(s.Decision.Delay)
	if end.Sub(t.firstAt) <= t.maxWait {
		t.await(end)
		return true
	}
	if s.Decision.IsForGroup || s.Lease.Key == "" { // as in limiter.findThrottle, a keyless event throttles the group
		t.stopsGroup = true
	}
	return false
}

func (t *drainThrottles) await(end time.Time) {
	t.endsAt = timing.Later(t.endsAt, end.Add(throttleMargin))
	t.isAwaited = true
}

// noteProgress makes the next throttle count from its own start.
func (t *drainThrottles) noteProgress() {
	t.firstAt = time.Time{}
	t.stopsGroup = false
}

// postponeEnd delays the time at which an idle drain gives up, to leave room for a fetch after the awaited throttles.
func (t *drainThrottles) postponeEnd(end time.Time) time.Time {
	return timing.Later(end, t.endsAt.Add(throttleMargin))
}

// followThrottles returns drainGoesOn if the drain's other rules should choose the next step. It may shorten next,
// which may be nil.
func (d *Drain) followThrottles(hasLeases bool, next *waitFor) drainStep {
	d.mu.Lock()
	defer d.mu.Unlock()
	t := &d.throttles
	if t.stopsGroup && !hasLeases {
		return drainIsOver
	}
	if !t.isAwaited {
		return drainGoesOn
	}
	d.distrustEmptyFetch()
	if !time.Now().Before(t.endsAt) {
		t.isAwaited = false
		return drainNeedsFetch
	}
	if next != nil {
		next.endBy(t.endsAt)
	}
	return drainGoesOn
}
