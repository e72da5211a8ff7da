package circuits

import "time"

// This file records what the breaker has done with a circuit's events. The history decides when deferred events are
// redelivered and whether a slow circuit is reported to operators, but it never changes the circuit's state.

// One event of each circuit is redelivered within these delays, so that the circuit gets a probe even behind a large
// backlog. Keys wait longer because there can be thousands of them.
const (
	probeDelay    = 10 * time.Second
	keyProbeDelay = time.Minute
)

type history struct {
	triedAt         time.Time
	deferredAgainAt time.Time
	needsWake       bool
	wokenEarlyAt    time.Time
	// The event that will probe the circuit next was deferred at probePlannedAt, and becomes due at probeDueAt.
	probePlannedAt, probeDueAt time.Time
}

// NoteTry records that one of the circuit's events is being probed.
func (c *Circuit) NoteTry(now time.Time) { c.history.triedAt = now }

// TriedAt returns the time of the last NoteTry.
func (c *Circuit) TriedAt() time.Time { return c.history.triedAt }

// NoteDeferredAgain records that a deferred event was redelivered, only to be deferred again.
func (c *Circuit) NoteDeferredAgain(now time.Time) { c.history.deferredAgainAt = now }

// isPilingUp reports whether an event has been deferred again recently, and since the last change of state.
func (c *Circuit) isPilingUp(now time.Time) bool {
	last := c.history.deferredAgainAt
	return last.After(c.Since) && now.Sub(last) < QuietTime
}

// PlanProbe shortens the delay of an event that is being deferred, unless another of the circuit's events will soon be
// due. Events deferred before allWokenAt don't count, because they have already been woken.
func (c *Circuit) PlanProbe(delay time.Duration, allWokenAt, now time.Time) time.Duration {
	h := &c.history
	if now.Before(h.probeDueAt) && !h.probePlannedAt.Before(allWokenAt) {
		return delay
	}
	delay = min(delay, keyProbeDelay)
	if c.Field != Key {
		delay = min(delay, probeDelay)
	}
	h.probePlannedAt = now
	h.probeDueAt = now.Add(delay)
	return delay
}

// WakeOnRecovery records that deferred events are waiting for the circuit's state to improve.
func (c *Circuit) WakeOnRecovery() { c.history.needsWake = true }

// TakeEarlyWake reports whether the circuit's events may be woken ahead of the next pass, which it allows once per
// interval.
func (c *Circuit) TakeEarlyWake(interval time.Duration, now time.Time) bool {
	if now.Sub(c.history.wokenEarlyAt) < interval {
		return false
	}
	c.history.wokenEarlyAt = now
	return true
}
