// Package rates decides which events may go to a handler now, in a group whose processes share a rate, a throttle or the pause of a key.
//
// All three are one rule: a key has a time before which it gets nothing. The whole group counts as one more key, [Group]. A throttle and a
// pause name that time. A rate moves it on with each event:
//
//	RatePerKey is 10 a second.
//	9:00:00.000  "acme" has no state. It gets an event, and its time is 9:00:00.100.
//	9:00:00.050  Its next event must wait.
//	9:00:00.130  That event goes, 30 ms late. The delay is made up for: the time is 9:00:00.200.
//	9:00:00.200  The handler returns Throttle(time.Minute). The time is 9:01:00.200.
//
// The package has no I/O, no clock and no lock. The caller reads the states of the keys, asks [Rule.Decide], and stores each change unless
// another process was faster. Times are microseconds since 1970, by the clock of the store. docs/design/rates.md has the whole picture.
package rates

import (
	"time"

	"github.com/rheo-go/rheo/store"
)

// Group is the key of the state of the whole group. Events without a key have no state of their own.
const Group = ""

// Never is the end of a pause that has none: the year 10000.
const Never = 253402300800_000_000

const (
	// shareTime says how many events may go together: those of this time, and at least one.
	shareTime = 100 * time.Millisecond
	// burstTime is the promise of rheo.Rate: a period has at most the events of this time more than the rate says.
	burstTime = 250 * time.Millisecond
	// maxLateness keeps a throttle or a pause from taking long to reach the events that wait for a handler.
	maxLateness = 2 * time.Second
	// idleTime is how late a key may come and still make up for a part of the delay. Later it counts as idle, which earns no credit. So its
	// state is no longer needed.
	idleTime = 2 * time.Second
	// reserveTime is how far ahead a process may reserve a time of the group, besides the time between two events.
	reserveTime = 2 * time.Second
)

// State has the facts about one key that all processes share. The zero value is a key that may go at once.
type State struct {
	// Key is only for people to see.
	Key string `json:"key,omitempty"`
	// The last Count events have had the time Start. The next time follows from these and the rate, so a new rate applies at once.
	Start int64 `json:"start,omitempty"`
	Count int   `json:"count,omitempty"`
	// IdleAt is the time from which Start and Count no longer matter.
	IdleAt int64 `json:"idle_at,omitempty"`
	// ThrottledUntil is the time that a handler has asked for, and PausedUntil the one that an operator has.
	ThrottledUntil int64  `json:"throttled_until,omitempty"`
	PausedUntil    int64  `json:"paused_until,omitempty"`
	PauseReason    string `json:"pause_reason,omitempty"`
}

// Expires returns the time from which the state means the same as none.
func (s *State) Expires() int64 { return max(s.IdleAt, s.ThrottledUntil, s.PausedUntil) }

// Rule has the rates of a group. A zero rate limits nothing.
type Rule struct {
	Rate, PerKey store.Rate
}

func (r Rule) rateOf(key string) store.Rate {
	if key == Group {
		return r.Rate
	}
	return r.PerKey
}

// Share returns how many events may go together under a rate.
func Share(rate store.Rate) int {
	if rate.Events == 0 {
		return store.MaxBatch
	}
	share := int64(rate.Events) * shareTime.Microseconds() / rate.Per.Microseconds()
	return int(min(max(share, 1), store.MaxBatch))
}

// Lateness returns how long after its time an event may still begin. Otherwise events could pile up behind slow handlers or a slow call of the
// store, and all begin at once afterwards. The time is the part of the burst that the credit and the share leave.
func (r Rule) Lateness() time.Duration {
	most := maxLateness.Microseconds()
	for _, rate := range []store.Rate{r.Rate, r.PerKey} {
		if rate.Events > 0 {
			most = min(most, findCost(rate, countBurst(rate)-Share(rate)+1)-findCredit(rate))
		}
	}
	return time.Duration(most) * time.Microsecond
}

// BatchTime returns how long an event that may go can wait for its batch to fill up. It is a part of the lateness. Under a rate, it is only
// enough to bring the events of one fetch together: an ordered key gets no further events meanwhile, and would not use its rate.
func (r Rule) BatchTime() time.Duration {
	if r == (Rule{}) {
		return maxLateness / 2
	}
	return 10 * time.Millisecond
}

// Spread returns a time over which processes may spread their fetches when the time of the group has come. The credit makes up for it, and
// for the calls to the store that follow.
func (r Rule) Spread() time.Duration {
	const forCalls = 75 * time.Millisecond
	if r.Rate.Events == 0 {
		return shareTime - forCalls
	}
	return time.Duration(findCredit(r.Rate))*time.Microsecond - forCalls
}

// countBurst returns how many more events than the rate says a period may have: those of burstTime, rounded up.
func countBurst(rate store.Rate) int {
	per := rate.Per.Microseconds()
	return int((int64(rate.Events)*burstTime.Microseconds() + per - 1) / per)
}

// findCost returns the time that some events use up.
func findCost(rate store.Rate, events int) int64 {
	n := int64(rate.Events)
	return (int64(events)*rate.Per.Microseconds() + n - 1) / n
}

// findCredit returns how much of a delay a key may make up for. Without that, each round trip to the store would lower the rate.
func findCredit(rate store.Rate) int64 {
	return min(max(findCost(rate, 1)/10, shareTime.Microseconds()), time.Second.Microseconds())
}

func findHorizon(rate store.Rate) int64 { return findCost(rate, 1) + reserveTime.Microseconds() }

// RateUntil returns the time before which the rate lets no event of a key go. It is 0 if the rate says nothing about the key.
func (r Rule) RateUntil(key string, s *State, now int64) int64 {
	rate := r.rateOf(key)
	if rate.Events == 0 || s.Count == 0 {
		return 0
	}
	if s.Start > now+2*findHorizon(rate) { // it was reserved under a lower rate, or the clock has gone back
		return 0
	}
	return s.Start + findCost(rate, s.Count)
}

// Until returns the time before which a key gets nothing.
func (r Rule) Until(key string, s *State, now int64) int64 {
	return max(r.RateUntil(key, s, now), s.ThrottledUntil, s.PausedUntil)
}

// HasShortQueue reports whether a few processes have reserved later times of the group. A process whose reserved time has come then reserves
// the next one at once. So a few take turns, and the others find no free time for which they would all compete.
func (r Rule) HasShortQueue(group *State, now int64) bool {
	const short = 400 * time.Millisecond // besides the time between two events
	return r.Rate.Events > 0 && group.Start > now && group.Start <= now+findCost(r.Rate, 1)+short.Microseconds()
}

// charge returns the state of a key after some events have used its rate.
func (r Rule) charge(key string, s State, events int, now int64) State {
	rate := r.rateOf(key)
	next := r.RateUntil(key, &s, now)
	s.Start = now
	if now-next <= idleTime.Microseconds() {
		s.Start = max(next, now-findCredit(rate))
	}
	s.Key = key
	s.Count = events
	s.IdleAt = s.Start + findCost(rate, events) + idleTime.Microseconds()
	return s
}

// Question has what [Rule.Decide] needs to know.
type Question struct {
	// Batches has the keys of the events that a process has fetched. The events of a batch go in order, so one that waits stops the rest.
	Batches [][]string
	// States has the states of these keys and of [Group].
	States map[string]State
	Now    int64
}

// Decision says which events may go, and when.
type Decision struct {
	// Counts has, for each batch, how many of its first events may go.
	Counts []int
	// At is their time. It is later than now if other processes have taken the earlier places in the rate of the group. Then ask the zero
	// [Rule] again at that time, because a throttle or a pause may have begun.
	At int64
	// Store GroupChange first. If another process has changed that state meanwhile, read and decide again. Then store KeyChanges. If another
	// process has changed the state of a key, its events may not go. Either map is empty if there is no such rate.
	GroupChange, KeyChanges map[string]State
}

// Decide returns which events may go.
func (r Rule) Decide(q *Question) Decision {
	group := q.States[Group]
	d := Decision{Counts: make([]int, len(q.Batches)), At: max(r.RateUntil(Group, &group, q.Now), q.Now)}
	if group.ThrottledUntil > q.Now || d.At > q.Now && d.At > q.Now+findHorizon(r.Rate) {
		return d
	}
	byKey, total := r.chooseEvents(q, &d)
	if total > 0 && r.Rate.Events > 0 {
		d.GroupChange = map[string]State{Group: r.charge(Group, group, total, q.Now)}
	}
	if r.PerKey.Events > 0 {
		d.KeyChanges = make(map[string]State, len(byKey))
		for key, events := range byKey {
			d.KeyChanges[key] = r.charge(key, q.States[key], events, d.At)
		}
	}
	return d
}

// chooseEvents sets the count of each batch. It returns how many events each key gets, and how many there are in all.
func (r Rule) chooseEvents(q *Question, d *Decision) (byKey map[string]int, total int) {
	room := Share(r.Rate)
	byKey = make(map[string]int)
	mayGo := func(key string) bool {
		state := q.States[key]
		return key == Group || byKey[key] < Share(r.PerKey) && r.Until(key, &state, d.At) <= d.At
	}
	for i, batch := range q.Batches {
		for _, key := range batch {
			if total == room || !mayGo(key) {
				break
			}
			d.Counts[i]++
			total++
			if key != Group {
				byKey[key]++
			}
		}
	}
	return byKey, total
}
