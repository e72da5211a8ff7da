package circuits

import "time"

// This file remembers what the breaker has done with the events of a circuit. That decides when they are tried and
// woken, and whether a slow circuit is shown as a hold. It never changes the state of a circuit.

// One event of each circuit comes back within probeDelay, so that it is not lost in a large backlog. Keys are many.
const (
	probeDelay    = 10 * time.Second
	keyProbeDelay = time.Minute
)

type history struct {
	triedAt         time.Time
	deferredAgainAt time.Time
	needsWake       bool
	// One event was deferred at probePlannedAt so that it comes back soon, at probeDueAt.
	probePlannedAt, probeDueAt time.Time
}

// NoteTry notes that an event gets a handler although the circuit is not closed.
func (c *Circuit) NoteTry(now time.Time) { c.history.triedAt = now }

// TriedAt returns the time of the last NoteTry.
func (c *Circuit) TriedAt() time.Time { return c.history.triedAt }

// NoteDeferredAgain notes that a deferred event has come back in vain.
func (c *Circuit) NoteDeferredAgain(now time.Time) { c.history.deferredAgainAt = now }

// isPilingUp reports whether that has happened lately, and in the present state.
func (c *Circuit) isPilingUp(now time.Time) bool {
	last := c.history.deferredAgainAt
	return last.After(c.Since) && now.Sub(last) < QuietTime
}

// PlanProbe takes the delay of an event that is being deferred. It shortens it, unless another event of the circuit
// will come back soon. One that was deferred before allWokenAt has come back already.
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

// WakeOnRecovery notes that events may wait in the store for the state of the circuit to become better.
func (c *Circuit) WakeOnRecovery() { c.history.needsWake = true }
