package ledger

// This file keeps a large redrive from starving other events. Redriven events are old, so a claim in sequence order
// would take nothing else until all of them were finished. Package waiting solves that for retries by parking them, but
// a row per event would make a redrive many times slower than keeping its events in a few runs.
//
// The redriven events therefore stay in the ledger, and a claim with BesideRedrive skips them once they have had their
// share. In a claim of 100 with 30 new events waiting, it leases 70 redriven events, skips the others, and goes on to
// the new ones. TestLargeRedriveAgreesWithAModel in package delivery checks that no event overtakes a skipped one.

// MaxRedriven is how many redriven events a ledger should keep. With order per key, a claim needs all of their keys to
// get past them.
const MaxRedriven = 100_000

// IsRedriven reports whether the run's events were dead letters, and haven't been leased since they were redriven.
func (r *Run) IsRedriven() bool { return r.State == Available && r.At == dueAsRetry && r.Attempt == 0 }

// CountRedriven counts the events for which [Run.IsRedriven] is true.
func (l *Ledger) CountRedriven() (count int64) {
	for run := range l.runs.all() {
		if run.IsRedriven() {
			count += run.len()
		}
	}
	return count
}

// planRedrive reserves the new events' share. The redriven events get half of the remaining slots, or more if the other
// open events don't need them.
func (l *Ledger) planRedrive(c *Claim) turnPlan {
	if c.Alone { // a redriven event is never a possible poison message
		return turnPlan{limitsRedriven: true}
	}
	othersDue := int64(0)
	for run := range l.runs.allDue(c.Now) {
		if !run.IsRedriven() {
			othersDue += run.len()
		}
	}
	newShare := l.NewShare(c)
	slots := int64(c.Max) - newShare
	coinFlip := int64(c.ID / 2 % 2) // independent of the one in NewShare
	return turnPlan{slotsForNewEvents: newShare, limitsRedriven: true, slotsForRedriven: max(slots-othersDue, (slots+coinFlip)/2)}
}

// limitRedriven returns the last event that the claim may lease from a run, which is before the run if it must be skipped.
func (p *turnPlan) limitRedriven(run *Run) (last int64) {
	if !p.limitsRedriven || !run.IsRedriven() {
		return run.To
	}
	return min(run.To, run.From+p.slotsForRedriven-1)
}

// skipRedriven moves past the current run, whose keys then count as busy, unless one of them is unknown. The run doesn't
// count towards MaxBehind, because MaxRedriven bounds this work.
func (c *claimer) skipRedriven(e *editor) (areAllKnown bool) {
	for sequence := e.current.From; c.keys.isInOrder && sequence <= e.current.To; sequence++ {
		key, isKnown := c.keys.lookUp(sequence)
		if !isKnown {
			return false
		}
		c.keys.blockers[key]++
	}
	e.keepRun()
	return true
}
