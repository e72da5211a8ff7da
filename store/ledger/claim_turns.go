package ledger

import (
	"cmp"
	"slices"
)

// This file keeps retries from starving other events. Normally a claim takes due retries by sequence, and new events
// after them. That is unfair if very many events fail: the lowest sequences are due again before the claim gets to the
// higher ones, and new events never get a place. To "take turns" is to share the places instead.
//
// An event is "delayed" if it was retried or released with a delay, even if that is over. It is "ready" if it is due
// and not delayed, such as a replayed event.
//
// If more than FewDelayed events are delayed, Ledger.Claim first asks for a plan. With 500 due retries and a claim of 100, the plan gives
// 50 places to new events, and the others to the 50 retries that have been due longest. (A store that moves delayed events out of the ledger
// needs no plan: package waiting shares the places for it.)
//
// Planning changes nothing in the ledger, and the claim checks each event again. So a mistake here costs fairness, but never the order or
// an event. The group "fairness" of package storetest checks the shares.

// storetest's model checks FewDelayed. pgstore's SQL (few_events) and redisstore's Lua (MOST_WAITING) duplicate it.

// FewDelayed is the number of delayed events per partition up to which delivery in log order is guaranteed. Beyond
// it, a claim with [Claim.TakesTurns] changes its order, and package waiting moves the events into rows.
const FewDelayed = 64

// A turnPlan restricts a claim. The zero value restricts nothing.
type turnPlan struct {
	isRestricting      bool
	chosen             []Range // the only delayed events that the claim may lease, ascending
	placesForNewEvents int64   // other events must leave these free
}

// allowsThrough returns the last sequence that the claim may lease of a due run, if it may lease the run's first event.
func (p *turnPlan) allowsThrough(c *Claim, run *Run) (last int64, isAllowed bool) {
	if !p.isRestricting || !c.isDelayed(run) {
		return run.To, true
	}
	chosen, isChosen := findRange(p.chosen, run.From)
	return min(run.To, chosen.To), isChosen
}

// isDelayed reports whether a run is delayed. It is false for suspects and for events without attempts left, because a
// claim does not lease them.
func (c *Claim) isDelayed(run *Run) bool {
	hasDelay := run.State == Available && run.At > dueAtOnce
	return hasDelay && !run.isSuspect() && hasAttemptsLeft(run, c.MaxAttempts)
}

// needsTurns reports whether the claim needs a plan. One that keeps the order of the partition (Ordered) or fetches a suspect (Alone) never does.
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

// planTurns reserves places for new and ready events together: as many as the more numerous kind has events, up to half of the claim. Ready
// events are served first. With 100 places, 40 new events and 10 ready ones, it reserves 40: 10 for the ready events and 30 for new ones.
// Delayed events get the other 60.
func (l *Ledger) planTurns(c *Claim) turnPlan {
	newShare := l.NewShare(c)
	readyShare := l.OpenShare(c) // like newShare: one place for each such event, up to half of Max
	delayedShare := int64(c.Max) - max(newShare, readyShare)
	return turnPlan{
		isRestricting:      true,
		chosen:             l.chooseDelayed(c, delayedShare),
		placesForNewEvents: max(newShare-readyShare, 0),
	}
}

// chooseDelayed fills the places with the delayed events that have been due longest, and returns them by sequence.
func (l *Ledger) chooseDelayed(c *Claim, places int64) (chosen []Range) {
	var candidates []candidate
	var leasesByKey map[uint64]int
	if c.Keys == nil { // no event waits for others of its key
		candidates = l.findCandidates(c)
	} else {
		candidates, leasesByKey = l.findCandidatesByKey(c)
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Compare(a.due, b.due) })
	for _, next := range candidates {
		if places <= 0 {
			break
		}
		hasKeyLimit := next.key != noKey && c.Keys.Limit > 0
		if hasKeyLimit {
			if leasesByKey[next.key] >= c.Keys.Limit { // the claim could not lease it, so it must not use up a place
				continue
			}
			leasesByKey[next.key]++
		}
		events := next.events.first(places)
		chosen = append(chosen, events)
		places -= events.len()
	}
	slices.SortFunc(chosen, func(a, b Range) int { return cmp.Compare(a.From, b.From) })
	return chosen
}

// A candidate has delayed events that have been due since the same time.
type candidate struct {
	events Range
	due    int64
	key    uint64 // noKey if the claim does not look at keys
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

// findCandidatesByKey returns a candidate for each delayed event that is due and does not wait for its key.
// It also returns how many events of each key are leased, for Keys.Limit.
func (l *Ledger) findCandidatesByKey(c *Claim) (candidates []candidate, leasesByKey map[uint64]int) {
	leasesByKey = l.visitFreeEvents(c, func(run *Run, sequence int64, key uint64) {
		if run.At <= c.Now && c.isDelayed(run) {
			candidates = append(candidates, candidate{events: Range{sequence, sequence}, due: run.At, key: key})
		}
	})
	return candidates, leasesByKey
}
