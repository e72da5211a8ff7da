package ledger

// A claim chooses up to Max events, and leases them. This file has the steps, and the other claim_*.go files have the
// rules of each:
//
//  1. Lease open events that are due: unfinished events up to the ledger's cursor. They come first, because they have waited longest.
//  2. Fill the remaining places with new events: those after the cursor.
//
// For example, the cursor is 20, event 7 is due for a retry, and the partition ends at 100. A claim with Max 5 leases 7 and 21..24,
// and moves the cursor to 24.
//
// The steps must stay in this order. A group may limit how many events of one key are in flight (Claim.Keys). Then step 1 counts the open
// events behind which the new ones of step 2 must wait.
//
// Redis and PostgreSQL have the same rules in Lua and SQL. So a change of behaviour belongs there, too, and into the models of
// TestOperationsAgainstModel and of package storetest.

// Claim leases at most c.Max events: first open events that are due, in order, and then new events. An event is due
// if its delay has elapsed or its lease has expired. An expired lease does not use up an attempt.
//
// Events that have used up their attempts or have [MaxStrikes] (a score that rises when their lease expires) become
// dead letters, up to [MaxDeadPerClaim].
func (l *Ledger) Claim(c Claim) Claimed {
	if l.needsTurns(&c) { // very many events wait for a retry: a plan reserves places for others, so that these do not starve
		claimed := l.claimEvents(c, l.planTurns(&c))
		if claimed.Changed() {
			return claimed
		}
		// The plan has reserved places for events that could not be leased. Try again without it, so that others get them.
	}
	return l.claimEvents(c, turnPlan{})
}

// claimEvents takes the two steps. The zero plan restricts nothing.
func (l *Ledger) claimEvents(request Claim, plan turnPlan) Claimed {
	if request.Max < 1 {
		return Claimed{}
	}
	if request.Ordered && l.runs.hasInFlight(request.Now) { // an ordered partition has one batch in flight at a time
		return Claimed{}
	}
	c := claimer{request: request, plan: plan, placesLeft: int64(request.Max), rejectionsLeft: MaxDeadPerClaim}
	if request.Alone { // the fetch wants one suspected poison message, and nothing else
		c.placesLeft = 1
	}
	if request.Keys != nil {
		c.keys = newKeyCount(request.Keys)
		if !c.keys.addInFlight(&l.runs, request.Now) {
			return Claimed{KeyUnknown: true} // request.Keys lacks the key of a leased event, and a guess could break the order
		}
	}
	mayNewFollow := c.claimOpenEvents(l) // false if, for example, an open event blocks an ordered partition
	if mayNewFollow && c.placesLeft > 0 && !request.Alone {
		c.claimNewEvents(l)
	}
	c.result.KeyUnknown = c.hasKeys() && c.keys.hasUnknown
	return c.result
}

// A claimer is the working state of one claim.
type claimer struct {
	// These two do not change.
	request Claim
	plan    turnPlan // shares the places fairly if very many events wait for a retry

	// The steps update these for each event that they lease, reject or pass.
	placesLeft     int64
	rejectionsLeft int64
	keys           *keyCount // which keys are busy; only if hasKeys
	result         Claimed
}

// hasKeys reports whether the group limits how many events of one key are in flight.
func (c *claimer) hasKeys() bool { return c.request.Keys != nil }

// placesForOpenEvents returns how many more open events the claim may lease.
func (c *claimer) placesForOpenEvents() int64 { return c.placesLeft - c.plan.placesForNewEvents }

// fillPlaces returns as much of the range as the claim has places for, and uses them up without a lease.
func (c *claimer) fillPlaces(r Range) Range {
	r = r.first(c.placesLeft)
	c.placesLeft -= r.len()
	return r
}

// lease adds a span to the result, and uses up its places. It returns the run that the caller must put into the ledger.
func (c *claimer) lease(s Span) Run {
	c.placesLeft -= s.To - s.From + 1
	c.result.Spans = appendSpan(c.result.Spans, s)
	return newLeasedRun(c.request.ID, c.request.Consumer, c.request.Expires, s)
}

func newLeasedRun(claim uint64, consumer string, expires int64, s Span) Run {
	return Run{
		From: s.From, To: s.To,
		State: Leased, Attempt: s.Attempt, At: expires,
		Claim: claim, Consumer: consumer, Reason: s.Reason,
		Strikes: s.Strikes, Alone: s.Alone,
	}
}

func (c *claimer) reject(e *editor, run *Run, reason string) {
	count := min(run.len(), c.rejectionsLeft)
	c.rejectionsLeft -= count
	dead := Dead{From: run.From, To: run.From + count - 1, Attempts: run.Attempt, Reason: reason}
	c.result.Dead = appendDead(c.result.Dead, dead)
	e.dropThrough(dead.To)
}
