package consumer

import (
	"cmp"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/timing"
)

// Fetches skip a throttled key or group, so a drain could mistake a throttle for the end of its backlog. This file has
// the whole rule for throttles:
//
//   - The drain waits for a throttle that ends within DrainWait, and then fetches again. Until that fetch, it is ended
//     neither by an empty fetch (followThrottles), nor by idle handlers (postponeEnd), nor by a lull (isAwaited).
//   - It leaves the events of a longer throttle to the next run. If that throttle stops the whole group, the drain ends
//     as soon as it has no leases.
//
// Consecutive throttles count as one until an event of the backlog makes progress. Otherwise a service that always
// answers "try again in a second" would keep a drain running forever.

// throttleMargin covers the time that the store needs to save a throttle, and the limiter to notice its end.
const throttleMargin = time.Second

// drainThrottles tracks the throttles that a drain has seen. Drain.mu guards it.
type drainThrottles struct {
	maxWait    time.Duration // ConsumerOptions.DrainWait
	firstAt    time.Time     // when the first throttle since the last progress began
	endsAt     time.Time     // when all awaited throttles have ended, including throttleMargin
	isAwaited  bool          // the drain has yet to fetch after endsAt
	stopsGroup bool          // the whole group is throttled for longer than maxWait
}

// noteStored takes the ends of the throttles that the drain finds in the store at its start.
func (t *drainThrottles) noteStored(ends []time.Time) {
	for _, end := range ends {
		if time.Until(end) <= t.maxWait {
			t.await(end)
		}
	}
}

// noteThrottle takes a throttle that a handler has returned, and reports whether the drain waits for it.
func (t *drainThrottles) noteThrottle(s *lease.Settlement) bool {
	now := time.Now()
	t.firstAt = cmp.Or(t.firstAt, now)
	end := now.Add(s.Decision.Delay)
	if end.Sub(t.firstAt) <= t.maxWait {
		t.await(end)
		return true
	}
	if s.Decision.IsForGroup || s.Lease.Key == "" { // as in limiter.findThrottle, an event without a key stops the group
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

// followThrottles returns drainGoesOn if the drain's other rules should choose the next step. It may shorten next, the
// fetch loop's coming wait, which is nil if the loop continues at once.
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
