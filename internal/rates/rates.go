// Package rates decides which events may go to a handler now, in a group whose processes share a rate limit, a throttle or the pause of a key.
//
// All three are one rule: a key, or the whole group, has a time before which it gets nothing. A throttle and a pause name that time. A rate
// moves it on with each event, as in the generic cell rate algorithm (GCRA):
//
//	RatePerKey is 10 a second.
//	9:00:00.000  "acme" has no state. It gets an event, and its time is 9:00:00.100.
//	9:00:00.050  Its next event must wait.
//	9:00:00.130  That event goes, 30 ms late. The delay is made up for: the time is 9:00:00.200.
//	9:00:00.200  The handler returns Throttle(time.Minute). The time is 9:01:00.200.
//
// To move the time on is called a charge (charge.go). tolerances.go says how far events may stray from their times. This file has the stored state,
// and the time that follows from it. Processes of earlier releases read and write the same states, so a change may add a field, but must not rename
// one or give it another meaning.
//
// The package has no I/O, no clock and no lock. Package limiter reads a [Snapshot], asks [Rule.Decide], and stores each [Charge] with
// compare-and-swap. docs/design/rates.md has the whole picture.
package rates

import (
	"time"

	"github.com/rheo-go/rheo/store"
)

// idleTime is how late a key may come and still make up for a part of the delay. Later it counts as idle, which earns no credit, so its
// state can be removed. Stored states rely on this value: see [State].IdleAt.
const idleTime = 2 * time.Second

// Scope names the subject of a [State]: one key, or the whole group.
type Scope struct {
	Key     string
	IsGroup bool
}

// Group is the scope of the whole group.
var Group = Scope{IsGroup: true}

// Key returns the scope of the events with a key. Events without a key have no state of their own, so nothing is stored for Key("").
func Key(key string) Scope { return Scope{Key: key} }

// State has the facts about one scope that all processes share. It is stored as JSON. The zero value lets events go at once.
// limitState in package cutoff repeats some of the JSON names, and semaphore.Table must share none of them.
// The lag SQL of PostgreSQL and MySQL reads throttled_until, so a new reason to wait can need migrations.
type State struct {
	// Key lets the root list the limits by key. No rule here reads it, and an erasure must remove it.
	Key string `json:"key,omitempty"`
	// The last Count events were charged at Start.
	Start Time `json:"start,omitempty"`
	Count int  `json:"count,omitempty"`
	// IdleAt is idleTime after the end of that charge, by the rate that applied then.
	IdleAt Time `json:"idle_at,omitempty"`
	// ThrottledUntil is the time that a handler has asked for, and PausedUntil the one that an operator has.
	ThrottledUntil Time   `json:"throttled_until,omitempty"`
	PausedUntil    Time   `json:"paused_until,omitempty"`
	PauseReason    string `json:"pause_reason,omitempty"`
}

// Expires returns the time from which the state means the same as none.
func (s State) Expires() Time { return max(s.IdleAt, s.ThrottledUntil, s.PausedUntil) }

// Snapshot has some states as they were at one time. A scope without a state is not in the map.
type Snapshot struct {
	States map[Scope]State
	Now    Time
}

// Rule has the rates of a group. A zero rate limits nothing.
type Rule struct {
	Rate, PerKey store.Rate
}

// HasRate reports whether the rule limits anything.
func (r Rule) HasRate() bool { return r != Rule{} }

func (r Rule) rateOf(scope Scope) store.Rate {
	if scope.IsGroup {
		return r.Rate
	}
	return r.PerKey
}

// RateUntil returns the time before which the rate lets no event of a scope go. It may be long past.
//
// If the rate has changed since the last charge, that charge is priced at the higher of the two rates. So a higher rate applies at once, a lower
// one from the next event on, and no wait outlasts the state that causes it.
func (r Rule) RateUntil(scope Scope, s State, now Time) Time {
	const past Time = 0
	rate := r.rateOf(scope)
	if rate.Events == 0 || s.Count == 0 {
		return past
	}
	// Processes of earlier releases set Start up to the time of one event and 2 seconds ahead. A Start more than twice as far is from a lower
	// rate, or the clock has gone back. It must not block the scope.
	maxAhead := findCost(rate, 1) + 2*time.Second
	if s.Start > now.Add(2*maxAhead) {
		return past
	}
	byPresentRate := s.Start.Add(findCost(rate, s.Count))
	byOldRate := s.IdleAt.Add(-idleTime)
	return min(byPresentRate, byOldRate)
}

// Until returns the time before which a scope gets nothing, for any reason. It may be long past.
func (r Rule) Until(scope Scope, s State, now Time) Time {
	return max(r.RateUntil(scope, s, now), s.ThrottledUntil, s.PausedUntil)
}

// Wait returns how long a scope must wait from the time of the snapshot, or 0 if it may go.
func (r Rule) Wait(scope Scope, s *Snapshot) time.Duration {
	return max(r.Until(scope, s.States[scope], s.Now).Sub(s.Now), 0)
}
