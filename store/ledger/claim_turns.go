package ledger

import (
	"cmp"
	"slices"
)

// This file keeps retries from starving other events. Normally a claim takes due retries in sequence order, followed by
// new events. That is unfair when many events are failing, because the earliest events are due again before any claim
// reaches the later ones, and new events never get a slot.
//
// Here an event is "delayed" if it was redriven, or retried or released with a delay, even if the delay has elapsed. It
// is "ready" if it is due without a delay, like a replayed event.
//
// If more than FewDelayed events are delayed, Ledger.Claim first makes a plan that shares out its slots. With 500 due
// retries and a claim of 100, the plan gives 50 slots to new events and the rest to the 50 longest overdue retries.
// (Stores that park delayed events outside the ledger need no such plan, because package waiting shares out the slots.
// They need only the simpler one in claim_redriven.go.)
//
// Planning doesn't change the ledger, and the claim checks each event again, so a bug here can cost fairness but can't
// lose or reorder events. The "fairness" tests in package storetest check the shares.

// storetest's model checks FewDelayed. pgstore's SQL (few_events) and redisstore's Lua (MOST_WAITING) duplicate it.

// FewDelayed is the number of delayed events per partition up to which delivery in log order is guaranteed. Beyond
// it, a claim with [Claim.TakesTurns] changes its order, and package waiting moves the events into rows.
const FewDelayed = 64

// A turnPlan is the fairness plan, which limits the retries that a claim may lease. The zero value imposes no limits.
type turnPlan struct {
	isRestricting     bool
	chosen            []Range // the only delayed events that the claim may lease, ascending
	slotsForNewEvents int64   // reserved, so open events can't use them

	// See claim_redriven.go.
	limitsRedriven   bool
	slotsForRedriven int64 // falls as the claim leases redriven events
}

// allowsThrough reports whether the claim may lease the first event of a due run, and if so, up to which sequence.
func (p *turnPlan) allowsThrough(c *Claim, run *Run) (last int64, isAllowed bool) {
	if !p.isRestricting || !c.isDelayed(run) {
		last = p.limitRedriven(run)
		return last, last >= run.From
	}
	chosen, isChosen := findRange(p.chosen, run.From)
	return min(run.To, chosen.To), isChosen
}

// isDelayed reports whether a run was retried or released with a delay. Possible poison messages don't count,
// because an ordinary claim won't lease them.
func (c *Claim) isDelayed(run *Run) bool {
	hasDelay := run.State == Available && run.At > dueAtOnce
	return hasDelay && !run.isSuspect()
}

// needsTurns reports whether so many events are delayed that the claim needs a fairness plan.
func (l *Ledger) needsTurns(c *Claim) bool {
	mayReorder := c.TakesTurns && !c.Ordered && !c.Alone
	isNothingDue := l.runs.due > c.Now
	if !mayReorder || isNothingDue {
		return false
	}
	delayed := int64(0)
	for run := range l.runs.all() {
		if c.isDelayed(run) {
			delayed += run.len()
		}
		if delayed > FewDelayed {
			return true
		}
	}
	return false
}

// planTurns makes one shared reservation for new and ready events, sized for whichever kind is more numerous, and
// serves the ready events first. With 100 slots, 40 new events and 10 ready events, it reserves 40 slots: 10 for the
// ready events and 30 for new events. Delayed events get the other 60.
func (l *Ledger) planTurns(c *Claim) turnPlan {
	newShare := l.NewShare(c)
	readyShare := l.OpenShare(c)
	delayedShare := int64(c.Max) - max(newShare, readyShare)
	return turnPlan{
		isRestricting:     true,
		chosen:            l.chooseDelayed(c, delayedShare),
		slotsForNewEvents: max(newShare-readyShare, 0),
	}
}

// chooseDelayed fills the slots with the longest overdue delayed events, and returns them in sequence order.
func (l *Ledger) chooseDelayed(c *Claim, slots int64) (chosen []Range) {
	var candidates []candidate
	var leasesByKey map[uint64]int
	if c.Keys == nil {
		candidates = l.findCandidates(c)
	} else {
		candidates, leasesByKey = l.findCandidatesByKey(c)
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Compare(a.due, b.due) })
	for _, next := range candidates {
		if slots <= 0 {
			break
		}
		hasKeyLimit := next.key != noKey && c.Keys.Limit > 0
		if hasKeyLimit {
			// Don't waste a slot on an event whose key is already at its limit.
			if leasesByKey[next.key] >= c.Keys.Limit {
				continue
			}
			leasesByKey[next.key]++
		}
		events := next.events.first(slots)
		chosen = append(chosen, events)
		slots -= events.len()
	}
	slices.SortFunc(chosen, func(a, b Range) int { return cmp.Compare(a.From, b.From) })
	return chosen
}

// A candidate is a range of delayed events with the same due time.
type candidate struct {
	events Range
	due    int64
	key    uint64 // noKey if the claim ignores keys
}

// findCandidates returns a candidate for each delayed run that is due.
func (l *Ledger) findCandidates(c *Claim) (candidates []candidate) {
	for run := range l.runs.allDue(c.Now) {
		if c.isDelayed(run) {
			candidates = append(candidates, candidate{events: Range{run.From, run.To}, due: run.At})
		}
	}
	return candidates
}

// findCandidatesByKey returns a candidate for each delayed event that is due and whose key is free. It also returns the
// number of leased events per key, for checking Keys.Limit.
func (l *Ledger) findCandidatesByKey(c *Claim) (candidates []candidate, leasesByKey map[uint64]int) {
	leasesByKey = l.visitFreeEvents(c, func(run *Run, sequence int64, key uint64) {
		if run.At <= c.Now && c.isDelayed(run) {
			candidates = append(candidates, candidate{events: Range{sequence, sequence}, due: run.At, key: key})
		}
	})
	return candidates, leasesByKey
}
