package circuits

import (
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// The breaker chooses when a deferred event is redelivered, so the event may be tried much more or less often than its
// backoff says. These rules make it use up its attempts at about the pace of that backoff, so that an outage doesn't
// dead-letter events early, while bad events still become dead letters in the end.

// longestOutage is the longest that an outage postpones dead-lettering.
const longestOutage = 12 * time.Hour

// CountsAttempt reports whether a deferred event's failure uses up an attempt. since is when events like it started
// failing, and delay is the time until its redelivery.
func (g *Group) CountsAttempt(e *Event, since time.Time, delay time.Duration, now time.Time) bool {
	backoff := timing.Backoff{Min: g.MinRetryDelay, Max: g.MaxRetryDelay}
	period := backoff.Shortest(e.Attempt)
	var due time.Duration // how long ordinary retries would take to reach this attempt
	for n := 1; n < e.Attempt; n++ {
		if backoff.Shortest(n) == period { // the backoff has reached its maximum
			due += time.Duration(e.Attempt-n) * period
			break
		}
		due += backoff.Shortest(n)
	}
	if now.Sub(e.Time).Abs() < due {
		return false
	}
	// A restarted process doesn't know how long the events have been failing. To still count about one attempt per
	// backoff period, a failure also counts if the wall clock crosses a multiple of the period during the delay.
	passesPeriod := now.Add(delay).Truncate(period).After(now.Truncate(period))
	return now.Sub(since) >= due || passesPeriod && !e.WasWoken
}

// IsOutage reports whether nothing is succeeding, in which case a failure on e's last attempt must not make it a dead
// letter. waiting is the number of failed, deferred and in-flight events in the group.
func (all *Circuits) IsOutage(e *Event, waiting int64, now time.Time) bool {
	for c := range all.circuitsOf(e) {
		// A few bad events can't explain the failures if everything fails, if a deferred event fails its first attempt,
		// or if many events are waiting.
		isWide := c == all.Everything && c.State == Open || c.Scope == untried || waiting >= Threshold
		hasOnlyFailed := all.LastSuccess.Before(e.Time) || c.State == Open && !all.LastSuccess.After(c.streak.began)
		if isWide && hasOnlyFailed && c.streak.failures > 0 {
			return now.Sub(timing.Later(c.streak.began, all.LastSuccess)) < longestOutage
		}
	}
	return false
}
