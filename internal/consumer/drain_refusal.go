package consumer

import (
	"cmp"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
)

// An event whose transaction got no connection hasn't had its attempt. A consumer simply retries it, but a drain would
// leave it to its next run, even if the database was only restarting. For a few seconds after its first refusal, a drain
// therefore waits for such retries as it waits for a short throttle. Its handlers stay free for other events meanwhile.

// drainRefusalTime is how long a drain keeps retrying events whose database refuses connections.
const drainRefusalTime = 10 * time.Second

// awaitRefused reports whether the drain will wait for the retry of a refused event. If so, it may shorten the delay,
// because the group's backoff can be longer than the whole drain. It requires d.mu.
func (d *Drain) awaitRefused(decision *lease.Decision) bool {
	now := time.Now()
	d.firstRefusalAt = cmp.Or(d.firstRefusalAt, now)
	if now.Sub(d.firstRefusalAt) >= drainRefusalTime {
		return false
	}
	decision.Delay = min(decision.Delay, drainIdleTime)
	wait := decision.Delay
	if d.owner.hasIncident() { // the retry has to wait for the circuit breaker's next probe
		wait = drainProbeTime
	}
	d.throttles.await(now.Add(wait))
	return true
}
