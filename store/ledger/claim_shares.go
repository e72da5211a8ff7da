package ledger

// If very many events wait for a retry, they could fill each claim. This file says how many places they must leave to
// two other kinds of events:
//
//   - New events, which come after the ledger's cursor.
//   - Ready events, which are unfinished and have no delay: those that were given back or replayed, and those whose lease has expired.
//
// Each share is one place for each such event, up to half of the claim. So in a claim of 100, 10 new events get 10 places, and 500 get 50.
// Ledger.planTurns and package waiting ask for the shares. Nothing here changes the ledger.
//
// A share must count only events that the claim can lease, or else places stay empty. The group "fairness" of package storetest checks them.

// NewShare returns how many of a claim's slots are reserved for new events while many others are waiting: one per
// new event, up to half of the claim. It is 0 if the claim has OpenFirst, or if the ledger is too large to accept
// new events.
func (l *Ledger) NewShare(c *Claim) int64 {
	if c.OpenFirst || l.isFull(c.MaxRuns) {
		return 0
	}
	return min(l.countNew(c), c.half())
}

// OpenShare is like [Ledger.NewShare], but reserves slots for open events that have no delay. A claim takes due
// events in sequence order, so earlier delayed events could otherwise fill every claim.
func (l *Ledger) OpenShare(c *Claim) (share int64) {
	if c.OpenFirst {
		return 0
	}
	return min(l.countReady(c), c.half())
}

// half returns half of the places. If Max is odd, the claim's random ID rounds up or down, so that neither side starves with a Max of 1.
func (c *Claim) half() int64 {
	coinFlip := int64(c.ID % 2)
	return (int64(c.Max) + coinFlip) / 2
}

// countNew counts the new events that the partition still has (c.First to c.High), and that the group's filter selects (c.Selection).
func (l *Ledger) countNew(c *Claim) (count int64) {
	passed := max(l.cursor, c.First-1)
	if c.Selection == nil {
		return max(0, c.High-passed)
	}
	for _, r := range c.Selection.Ranges {
		count += max(0, r.To-max(r.From-1, passed))
	}
	return count
}

// countReady counts the ready events that do not wait for their key.
func (l *Ledger) countReady(c *Claim) (count int64) {
	isReady := func(run *Run) bool { return run.At <= c.Now && !c.isDelayed(run) }
	if c.Keys != nil { // the group has an order or a limit per key
		l.visitFreeEvents(c, func(run *Run, _ int64, _ uint64) {
			if isReady(run) {
				count++
			}
		})
		return count
	}
	for run := range l.runs.all() {
		if isReady(run) {
			count += run.len()
		}
	}
	return count
}

// visitFreeEvents visits the unfinished events that are not in flight, and whose key is free. With order per key, that is at most the first
// event of each key. Like the claim, it stops at an unknown key, or when MaxBehind events wait. If keys have a limit, the result has the
// number of leases of each.
func (l *Ledger) visitFreeEvents(c *Claim, visit func(run *Run, sequence int64, key uint64)) (leasesByKey map[uint64]int) {
	keys := newKeyCount(c.Keys)
	keys.addInFlight(&l.runs, c.Now)
	for run := range l.runs.all() {
		if run.inFlight(c.Now) {
			continue
		}
		for sequence := run.From; sequence <= run.To; sequence++ {
			key, isKnown := keys.lookUp(sequence)
			if !isKnown || !keys.canLookFurther() {
				return keys.blockers
			}
			if keys.isFree(sequence, key) {
				visit(run, sequence, key)
			}
			keys.addWaiting(key)
		}
	}
	return keys.blockers
}
