package circuits

import (
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// A deferred event may be tried much more or much less often than its backoff says. These rules let it use up its
// attempts at about the pace of that backoff. So an outage makes no dead letters early, and bad events do end as such.

// longestOutage is how long events keep their last attempt while nothing succeeds.
const longestOutage = 12 * time.Hour

// CountsAttempt reports whether the failure of a deferred event counts. Such events have been failing since the given
// time, and this one comes again after the delay.
func (g *Group) CountsAttempt(e *Event, since time.Time, delay time.Duration, now time.Time) bool {
	backoff := timing.Backoff{Min: g.MinRetryDelay, Max: g.MaxRetryDelay}
	period := backoff.Shortest(e.Attempt)
	var due time.Duration // how long ordinary retries would need to reach this attempt
	for n := 1; n < e.Attempt; n++ {
		if backoff.Shortest(n) == period { // it grows no further
			due += time.Duration(e.Attempt-n) * period
			break
		}
		due += backoff.Shortest(n)
	}
	if now.Sub(e.Time).Abs() < due {
		return false
	}
	// After a restart, the process does not know since when the events fail. So a failure also counts if the clock passes
	// a multiple of the period during the delay. That happens once in a period, however often any process tries.
	passesPeriod := now.Add(delay).Truncate(period).After(now.Truncate(period))
	return now.Sub(since) >= due || passesPeriod && !e.WasWoken
}

// IsOutage reports whether nothing succeeds, so that a deferred event that has just failed keeps its last attempt.
// Waiting is the number of events that wait in the group. If they are few, they may just be bad.
func (all *Circuits) IsOutage(e *Event, waiting int64, now time.Time) bool {
	for c := range all.circuitsOf(e) {
		// A few bad events do not explain it if everything fails, if a deferred event fails its first attempt, or if
		// many events wait.
		isWide := c == all.Everything && c.State == Open || c.Scope == untried || waiting >= Threshold
		hasOnlyFailed := all.LastSuccess.Before(e.Time) || c.State == Open && !all.LastSuccess.After(c.streak.began)
		if isWide && hasOnlyFailed && c.streak.failures > 0 {
			return now.Sub(timing.Later(c.streak.began, all.LastSuccess)) < longestOutage
		}
	}
	return false
}
