package ledger

import (
	"cmp"
	"math"
)

// This file is the redelivery in a claim (claim.go). It walks through the open events.
//
// The group's ordering chooses the walk: takeInOrder if the whole partition is in order (Ordered), takeByKey in
// claim_keys.go if the events in flight are limited per key (hasKeys), or else takeDue. A walk says which runs may be
// taken, and chooseAction says what then happens to them. So a new reason to reject an event belongs in chooseAction,
// and in isDelayed, which keeps a plan from giving places to such events.
//
// Each round of a walk must move the editor (edit.go) on, by keeping, replacing or dropping events of its current run.
// TestOperationsAgainstModel checks all three walks.

// TestClaimRejectsABoundedNumberAtOnce checks this limit.

// MaxDeadPerClaim limits how many events one Claim rejects, which bounds the number of dead letters that the store
// must write with it. The next Claim continues with the rest.
const MaxDeadPerClaim = 1000

// pgstore's choose_open.sql duplicates both of these strings, and redisstore's fetch_due.lua duplicates the first.

// The default reasons for dead letters that have no error of their own.
const (
	ReasonProcessEnded   = "its process ended each time it was handled"
	ReasonNoAttemptsLeft = "no attempts left"
)

// highestAttempt is where attempts stop counting. The decoder refuses a higher number.
const highestAttempt = math.MaxInt32

// claimOpenEvents takes the open events that are due, and reports whether new events may follow them.
func (c *claimer) claimOpenEvents(l *Ledger) (mayNewFollow bool) {
	isNothingDue := l.runs.due > c.request.dueBy()
	if isNothingDue && !c.hasKeys() { // with keys, the walk is still needed, to count the events that wait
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
	isBehindRows := c.request.Ordered && l.rows.Count > 0 // package waiting keeps older events outside the ledger
	return isAtEnd && !isBehindRows
}

// dueBy returns the latest due time that the claim accepts. A claim with Alone looks for the suspect that
// an earlier claim has hidden by a delay.
func (c *Claim) dueBy() int64 {
	if c.Alone {
		return c.Now + SuspectDelay
	}
	return c.Now
}

// takeDue is the walk for a group without order. It takes due events by sequence, unless c.plan leaves their place to others: if many delayed
// events are due, the plan chooses which of them have their turn, and reserves places for new events.
func (c *claimer) takeDue(e *editor) {
	for c.placesForOpenEvents() > 0 && e.seekDue(c.request.dueBy()) {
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

// takeInOrder is the walk for a group that handles the partition in order. It stops at the first event that must wait, and reports
// whether there was none. FirstOutside is the first open event that is not in the ledger.
func (c *claimer) takeInOrder(e *editor, firstOutside int64) (isAtEnd bool) {
	for e.more() {
		isDue := e.current.At <= c.request.dueBy()
		if !isDue || c.placesForOpenEvents() == 0 || e.current.From > firstOutside {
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
	actionKeep   action = iota // leave them as they are
	actionLease                // deliver them again
	actionReject               // make dead letters of them
	actionHide                 // delay a suspect, so that no other process takes it before this one fetches it alone
)

// chooseAction decides about an available run. The first case that fits counts.
func (c *Claim) chooseAction(run *Run) (chosen action, rejectReason string) {
	switch {
	case run.IsGivenUp(): // by an operator, while it was leased
		return actionReject, ReasonGivenUp
	case run.Strikes >= MaxStrikes:
		return actionReject, ReasonProcessEnded
	case !hasAttemptsLeft(run, c.MaxAttempts):
		return actionReject, cmp.Or(run.Reason, ReasonNoAttemptsLeft)
	case run.isSuspect() && !c.Alone:
		return actionHide, ""
	case !run.isSuspect() && c.Alone:
		return actionKeep, ""
	}
	return actionLease, ""
}

// wouldHide reports whether takeRun would hide a run that is due. With an ordering, a claim hides only a suspect that is
// next. The consumer could not fetch a later one, and would forget it, so that it would stay hidden for SuspectDelay.
func (c *claimer) wouldHide(run Run) bool {
	if run.State == Leased {
		run = run.afterExpiry()
	}
	chosen, _ := c.request.chooseAction(&run)
	return chosen == actionHide
}

// hasAttemptsLeft reports whether another attempt may follow run.Attempt. A maxAttempts below 1 is no limit.
func hasAttemptsLeft(run *Run, maxAttempts int) bool {
	return maxAttempts < 1 || run.Attempt < maxAttempts
}

// takeRun applies chooseAction to the editor's current run, up to last or until the claim reaches a limit. It returns what it has done.
// The editor moves past these events, except with actionKeep: then the caller moves it.
func (c *claimer) takeRun(e *editor, last int64) action {
	run := e.current
	run.To = last
	if run.inFlight(c.request.Now) { // dueBy may lie after the expiry of a valid lease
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
	count := min(run.len(), c.placesForOpenEvents())
	span := Span{
		From: run.From, To: run.From + count - 1,
		Attempt: min(run.Attempt+1, highestAttempt), Reason: run.Reason,
		Strikes: run.Strikes, Alone: c.request.Alone,
		WasHeld: run.isHeld() || run.isWoken(), WasWoken: run.isWoken(),
	}
	e.replaceThrough(span.To, c.lease(span))
}
