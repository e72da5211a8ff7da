package ledger

// When many events are waiting for a retry, they could fill every claim. This file calculates how many of a claim's
// slots they must leave to two other kinds of events:
//
//   - New events, which lie after the ledger's cursor.
//   - Ready events, which are unfinished but have no delay, because they were released or replayed or their lease
//     expired.
//
// Each kind gets one slot per event, up to half of the claim. In a claim of 100, for example, 10 new events get 10
// slots and 500 get 50. A share must count only events that the claim can really lease, or slots stay empty. The
// "fairness" tests in package storetest check the shares.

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

// half returns half of the slots. If Max is odd, the claim's random ID decides the rounding, so that neither side
// starves when Max is 1.
func (c *Claim) half() int64 {
	coinFlip := int64(c.ID % 2)
	return (int64(c.Max) + coinFlip) / 2
}

// countNew counts the new events that are still in the partition and match the group's filter.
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

// countReady counts the events that are due, have no delay and aren't waiting for their key.
func (l *Ledger) countReady(c *Claim) (count int64) {
	isReady := func(run *Run) bool { return run.At <= c.Now && !c.isDelayed(run) }
	if c.Keys != nil {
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

// visitFreeEvents calls visit for each unfinished event that isn't in flight and whose key is free. With order per key,
// that is at most one event per key. Like a claim, it stops at an unknown key or after MaxBehind waiting events. The
// result is meaningful only if keys have a limit.
func (l *Ledger) visitFreeEvents(c *Claim, visit func(run *Run, sequence int64, key uint64)) (leasesByKey map[uint64]int) {
	keys := newKeyCount(c.Keys)
	keys.addInFlight(&l.runs, c.Now)
	for run := range l.runs.all() {
		if run.inFlight(c.Now) {
			continue
		}
		for sequence := run.From; sequence <= run.To; sequence++ {
			key, isKnown := keys.lookUp(sequence)
			if !isKnown || !keys.canContinue() {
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
