// Package rates decides which events may be handled now, in a group whose processes share rate limits, throttles and
// paused keys.
//
// All three follow one rule: a key, or the whole group, has a not-before time, and receives no events until then. A
// throttle or pause sets that time directly, while a rate limit advances it with each event, as in the generic cell
// rate algorithm (GCRA):
//
//	RatePerKey is 10 per second.
//	9:00:00.000  "acme" has no state. An event is admitted, and the not-before time becomes 9:00:00.100.
//	9:00:00.050  The next event for "acme" has to wait.
//	9:00:00.130  That event is admitted 30 ms late. To make up for the delay, the time becomes 9:00:00.200.
//	9:00:00.200  The handler returns Throttle(time.Minute), and the time becomes 9:01:00.200.
//
// Advancing the time is called a charge (charge.go), and tolerances.go limits how far events may deviate from their
// exact times. This file defines the stored state and derives the not-before time from it. Because the states outlive an
// upgrade, you may add a field, but must not rename a field or change its meaning.
//
// The package has no I/O, clock or locks. Package limiter reads a [Snapshot], calls [Rule.Decide], and stores each
// [Charge] by compare-and-swap. See docs/design/rates.md for the whole design.
package rates

import (
	"time"

	"github.com/rheo-go/rheo/store"
)

// idleTime is how late a key may be and still make up part of the delay. After that, the key counts as idle and earns
// no credit, which is why its state can be removed. Stored states depend on this value; see [State].IdleAt.
const idleTime = 2 * time.Second

// Scope identifies what a [State] applies to: one key, or the whole group.
type Scope struct {
	Key     string
	IsGroup bool
}

// Group is the scope of the whole group.
var Group = Scope{IsGroup: true}

// Key returns the scope of one event key. Events without a key have no state of their own, so nothing is stored for
// Key("").
func Key(key string) Scope { return Scope{Key: key} }

// State is what all processes share about one scope. It is stored as JSON, and the zero value admits events
// immediately.
//
// Other code depends on the JSON names: limitState in package cutoff repeats some of them, and semaphore.Table must not
// use any of them. The SQL that computes lag on PostgreSQL and MySQL reads throttled_until, so adding another reason to
// wait may require migrations.
type State struct {
	// Key lets package rheo list the limits by key. The algorithm never reads it. Erasure must remove it.
	Key string `json:"key,omitempty"`
	// The most recent charge was for Count events, starting at Start.
	Start Time `json:"start,omitempty"`
	Count int  `json:"count,omitempty"`
	// IdleAt is idleTime after the end of the most recent charge, calculated at the rate that applied then.
	IdleAt Time `json:"idle_at,omitempty"`
	// ThrottledUntil is set by a handler, and PausedUntil by an operator.
	ThrottledUntil Time   `json:"throttled_until,omitempty"`
	PausedUntil    Time   `json:"paused_until,omitempty"`
	PauseReason    string `json:"pause_reason,omitempty"`
}

// Expires returns the time from which the state has no effect and can be removed.
func (s State) Expires() Time { return max(s.IdleAt, s.ThrottledUntil, s.PausedUntil) }

// Snapshot contains some scopes' states as of Now. Scopes without a state are absent from the map.
type Snapshot struct {
	States map[Scope]State
	Now    Time
}

// Rule contains a group's rate limits. A zero rate means no limit.
type Rule struct {
	Rate, PerKey store.Rate
}

// HasRate reports whether either rate is set.
func (r Rule) HasRate() bool { return r != Rule{} }

func (r Rule) rateOf(scope Scope) store.Rate {
	if scope.IsGroup {
		return r.Rate
	}
	return r.PerKey
}

// RateUntil returns the time before which the rate limit admits no events for a scope. That time may be long past.
//
// If the rate has changed since the last charge, the charge is priced at the higher of the old and new rates. As a
// result, a higher rate applies immediately, a lower rate applies from the next event, and the wait never extends past
// the state's expiry.
func (r Rule) RateUntil(scope Scope, s State, now Time) Time {
	const past Time = 0
	rate := r.rateOf(scope)
	if rate.Events == 0 || s.Count == 0 {
		return past
	}
	// Earlier releases may have set Start in the future, by up to one event's cost plus 2 seconds. If Start is more than
	// twice that far ahead, it was written under a lower rate or the clock has gone back, and it must not block the
	// scope.
	maxAhead := findCost(rate, 1) + 2*time.Second
	if s.Start > now.Add(2*maxAhead) {
		return past
	}
	byPresentRate := s.Start.Add(findCost(rate, s.Count))
	byOldRate := s.IdleAt.Add(-idleTime)
	return min(byPresentRate, byOldRate)
}

// Until returns the scope's not-before time, taking the rate, throttle and pause into account. That time may be long
// past.
func (r Rule) Until(scope Scope, s State, now Time) Time {
	return max(r.RateUntil(scope, s, now), s.ThrottledUntil, s.PausedUntil)
}

// Wait returns how long a scope has to wait after the snapshot's time, or 0.
func (r Rule) Wait(scope Scope, s *Snapshot) time.Duration {
	return max(r.Until(scope, s.States[scope], s.Now).Sub(s.Now), 0)
}
