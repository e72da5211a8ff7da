package ledger

import "math"

// This file is the first step of a claim (claim.go), which walks through the runs (ranges of unfinished events in one
// state) and redelivers those that are due.
//
// There is one walk per kind of ordering: takeInOrder for a fully ordered partition, takeByKey (claim_keys.go) for an
// order or limit per key, and takeDue otherwise. The walk decides which runs are eligible, and chooseAction decides
// what happens to them. If you add a reason to dead-letter an event, put it in chooseAction and also in isDelayed, so
// that a fairness plan doesn't waste slots on such events.
//
// Every iteration of a walk must advance the editor (edit.go) by keeping, replacing or dropping events.
// TestOperationsAgainstModel checks all three walks.

// TestClaimRejectsABoundedNumberAtOnce checks MaxDeadPerClaim.

// MaxDeadPerClaim limits how many events one Claim rejects, which bounds the number of dead letters that the store
// must write with it. The next Claim continues with the rest.
const MaxDeadPerClaim = 1000

// pgstore's choose_open.sql and redisstore's fetch_due.lua duplicate this string.

// ReasonProcessEnded is the reason of a poison message's dead letter.
const ReasonProcessEnded = "its process ended each time it was handled"

// highestAttempt caps the attempt counter. The decoder rejects anything higher.
const highestAttempt = math.MaxInt32

// claimOpenEvents takes the open events that are due, and reports whether new events may follow them.
func (c *claimer) claimOpenEvents(l *Ledger) (mayNewFollow bool) {
	isNothingDue := l.runs.due > c.request.dueBy()
	if isNothingDue && !c.hasKeys() { // with keys, we must still walk the runs to find the busy keys
		hasOpenEvents := l.runs.count > 0 || l.rows.Count > 0
		return !c.request.Ordered || !hasOpenEvents
	}
	e := l.runs.newEditor()
	isAtEnd := true
	switch {
	case c.hasKeys():
		isAtEnd = c.takeByKey(&e)
	case c.request.Ordered:
		isAtEnd = c.takeInOrder(&e, l.rowFloor())
	default:
		c.takeDue(&e)
	}
	e.close()
	l.runs.tightenDue()
	isBehindRows := c.request.Ordered && l.rows.Count > 0 // older events may be parked in waiting rows
	return isAtEnd && !isBehindRows
}

// dueBy returns the latest due time that the claim accepts. A possible poison message is hidden from other processes by
// delaying it, so the claim that fetches it (Alone) has to look that far ahead.
func (c *Claim) dueBy() int64 {
	if c.Alone {
		return c.Now + SuspectDelay
	}
	return c.Now
}

// takeDue is the walk for an unordered group. It takes due events in sequence order, leaving out any delayed events
// that the fairness plan (claim_turns.go) did not choose.
func (c *claimer) takeDue(e *editor) {
	for c.slotsForOpenEvents() > 0 && e.seekDue(c.request.dueBy()) {
		last, hasTurn := c.plan.allowsThrough(&c.request, &e.current)
		done := actionKeep
		if hasTurn {
			done = c.takeRun(e, last)
		}
		if done == actionKeep {
			e.keepRun()
		}
	}
}

// takeInOrder is the walk for a fully ordered partition. It stops at the first event that has to wait, and reports
// whether it reached the end instead. firstOutside is the first open event that is parked outside the ledger.
func (c *claimer) takeInOrder(e *editor, firstOutside int64) (isAtEnd bool) {
	for e.more() {
		isDue := e.current.At <= c.request.dueBy()
		if !isDue || c.slotsForOpenEvents() == 0 || e.current.From > firstOutside {
			return false
		}
		last := e.current.To
		if c.wouldHide(e.current) {
			if len(c.result.Spans) > 0 {
				return false
			}
			last = e.current.From
		}
		done := c.takeRun(e, last)
		if done == actionKeep || done == actionHide {
			return false
		}
	}
	return true
}

// An action is what a claim does with open events that are due.
type action int

const (
	actionKeep   action = iota // leave them unchanged
	actionLease                // redeliver them
	actionReject               // dead-letter them
	actionHide                 // delay a possible poison message until this process can fetch it alone
)

// chooseAction decides what to do with an available run. The order of the cases matters.
func (c *Claim) chooseAction(run *Run) (chosen action, rejectReason string) {
	switch {
	case run.IsGivenUp(): // an operator gave up on the event while it was leased
		return actionReject, ReasonGivenUp
	case run.Strikes >= MaxStrikes:
		return actionReject, ReasonProcessEnded
	case run.isSuspect() && !c.Alone:
		return actionHide, ""
	case !run.isSuspect() && c.Alone:
		return actionKeep, ""
	}
	return actionLease, ""
}

// wouldHide reports whether takeRun would delay a due run to reserve it as a possible poison message. An ordered claim
// may do that only to the next event in line. The consumer couldn't fetch a later event yet and would forget about it,
// leaving it hidden for the whole SuspectDelay.
func (c *claimer) wouldHide(run Run) bool {
	if run.State == Leased {
		run = run.afterExpiry()
	}
	chosen, _ := c.request.chooseAction(&run)
	return chosen == actionHide
}

// takeRun applies chooseAction to the editor's current run, up to last or as far as the claim's limits allow, and
// returns the action taken. It advances the editor, except after actionKeep, when the caller has to.
func (c *claimer) takeRun(e *editor, last int64) action {
	run := e.current
	run.To = last
	if run.inFlight(c.request.Now) { // with Alone, dueBy is in the future, so a valid lease can look due
		return actionKeep
	}
	if run.State == Leased {
		run = run.afterExpiry()
	}
	chosen, rejectReason := c.request.chooseAction(&run)
	switch chosen {
	case actionLease:
		c.leaseAgain(e, &run)
	case actionReject:
		if c.rejectionsLeft == 0 {
			return actionKeep
		}
		c.reject(e, &run, rejectReason)
	case actionHide:
		run.At = c.request.Now + SuspectDelay
		e.replaceThrough(run.To, run)
		c.result.Suspect = true
	}
	return chosen
}

func (c *claimer) leaseAgain(e *editor, run *Run) {
	count := min(run.len(), c.slotsForOpenEvents())
	if run.IsRedriven() {
		c.plan.slotsForRedriven -= count
	}
	span := Span{
		From: run.From, To: run.From + count - 1,
		Attempt: min(run.Attempt+1, highestAttempt), Reason: run.Reason,
		Strikes: run.Strikes, Alone: c.request.Alone,
		WasHeld: run.isHeld() || run.isWoken(), WasWoken: run.isWoken(),
	}
	e.replaceThrough(span.To, c.lease(span))
}
