package rates

import "github.com/rheo-go/rheo/store"

// This file decides which fetched events to admit now, and charges them by advancing the not-before time of each scope
// (their key, and the whole group): at 100 per second, by 10 ms per event. A refund undoes the charge for events whose
// handler never started. See tolerances.go for the share and the credit.

// Charge is the change to a scope's state that accounts for newly admitted events.
type Charge struct {
	Before, After State
	rate          store.Rate
}

// newCharge charges a scope for some events. If the scope is running late, the charge is backdated towards the time at
// which the events became allowed, by at most the credit. A scope that is more than idleTime late counts as idle, and
// its charge starts now.
func (r Rule) newCharge(scope Scope, s State, events int, now Time) Charge {
	c := Charge{Before: s, After: s, rate: r.rateOf(scope)}
	c.After.Key = scope.Key
	c.After.Start = now
	if next := r.RateUntil(scope, s, now); now.Sub(next) <= idleTime {
		c.After.Start = max(next, now.Add(-findCredit(c.rate)))
	}
	c.After.setCount(c.rate, events)
	return c
}

func (s *State) setCount(rate store.Rate, events int) {
	s.Count = events
	s.IdleAt = s.Start.Add(findCost(rate, events) + idleTime)
}

// Refund changes s as if the charge had covered only the events whose handlers started. If the scope has been charged
// again in the meantime, there is nothing to refund, because the time allotted to the unused events has already passed.
func (c Charge) Refund(s *State, started int) {
	wasChargedAgain := s.Start != c.After.Start || s.Count != c.After.Count
	switch {
	case wasChargedAgain:
	case started > 0:
		s.setCount(c.rate, started)
	// Restore only the rate's fields, because a pause or throttle may have been added since the charge.
	default:
		s.Start = c.Before.Start
		s.Count = c.Before.Count
		s.IdleAt = c.Before.IdleAt
	}
}

// Decision says which events are admitted now.
type Decision struct {
	// Counts says, for each batch, how many events at the start of the batch are admitted.
	Counts []int
	// Charges must be stored before any handler starts. It has an entry for each rate-limited scope with admitted
	// events.
	Charges map[Scope]Charge
}

// NewStates returns each charged scope's state after the charge.
func (d Decision) NewStates() map[Scope]State {
	states := make(map[Scope]State, len(d.Charges))
	for scope, c := range d.Charges {
		states[scope] = c.After
	}
	return states
}

// Decide chooses which fetched events to admit. Each batch lists the keys of its events, and s must cover those keys
// and the group. Since a batch is handled in order, an event that has to wait also blocks the rest of its batch.
func (r Rule) Decide(batches [][]string, s *Snapshot) Decision {
	d := Decision{Counts: make([]int, len(batches)), Charges: make(map[Scope]Charge)}
	noKey := Key("") // only the group's limits apply to events without a key
	going := make(map[Scope]int)
	hasRoom := func(scope Scope) bool {
		if scope == noKey {
			return true
		}
		// This also works for a scope without a rate: its share is store.MaxBatch, and Until includes throttles and
		// pauses.
		return going[scope] < Share(r.rateOf(scope)) && r.Until(scope, s.States[scope], s.Now) <= s.Now
	}
	for i, batch := range batches {
		for _, key := range batch {
			if !hasRoom(Group) || !hasRoom(Key(key)) {
				break
			}
			d.Counts[i]++
			going[Group]++
			going[Key(key)]++
		}
	}
	delete(going, noKey)
	for scope, events := range going {
		if r.rateOf(scope).Events > 0 {
			d.Charges[scope] = r.newCharge(scope, s.States[scope], events, s.Now)
		}
	}
	return d
}
