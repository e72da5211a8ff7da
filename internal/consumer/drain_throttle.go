package consumer

import (
	"cmp"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/timing"
)

// While a key is throttled, fetches find nothing. A drain waits for that if the throttle ends within DrainWait.
// Throttles add up until an event of the backlog makes progress, so a service that always answers "in a second" does
// not keep a drain running.

// throttleMargin covers the time that the store needs to get a throttle, and the limiter to notice its end.
const throttleMargin = time.Second

// drainThrottles has the throttles that a drain waits for. Drain.mu guards it.
type drainThrottles struct {
	since    time.Time // the first throttle after the last progress
	until    time.Time // a fetch that begins before may miss throttled events
	stopsAll bool      // the whole group is throttled for too long
}

func (t *drainThrottles) expect(end time.Time) {
	t.until = timing.Later(t.until, end.Add(throttleMargin))
}

// noteStored takes the ends of the throttles that the drain finds at its start.
func (t *drainThrottles) noteStored(ends []time.Time, wait time.Duration) {
	for _, end := range ends {
		if time.Until(end) <= wait {
			t.expect(end)
		}
	}
}

func (t *drainThrottles) isWaiting() bool { return time.Now().Before(t.until) }

// noteThrottle reports whether the drain waits for the throttle that a handler has returned.
func (t *drainThrottles) noteThrottle(s *lease.Settlement, wait time.Duration) bool {
	now := time.Now()
	t.since = cmp.Or(t.since, now)
	end := now.Add(s.Decision.Delay)
	if end.Sub(t.since) > wait {
		// The throttle of an event without a key stops the whole group. This repeats findThrottle of package limiter.
		t.stopsAll = t.stopsAll || s.Decision.IsForGroup || s.Lease.Key == ""
		return false
	}
	t.expect(end)
	return true
}

func (t *drainThrottles) noteProgress() {
	t.since = time.Time{}
	t.stopsAll = false
}

func (d *Drain) readThrottles() drainThrottles {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.throttles
}
