package ledger

// A claim chooses up to Max events and leases them. It has one slot per event, and fills the slots in two steps:
//
//  1. Lease the open (reached but unfinished) events that are due, since they have waited longest.
//  2. Fill the remaining slots with new events, which lie after the ledger's cursor.
//
// For example, suppose that the cursor is 20, event 7 is due for a retry, and the partition ends at 100. A claim with
// Max 5 leases 7 and 21..24, and moves the cursor to 24.
//
// The steps must stay in this order, because with Claim.Keys, step 1 also finds out which keys are busy, and step 2
// relies on that. The other claim_*.go files contain the details.
//
// Redis and PostgreSQL implement the same rules in Lua and SQL. If you change the behaviour, change them too, along
// with the models in TestOperationsAgainstModel and package storetest.

// Claim leases at most c.Max events: first open events that are due, in order, and then new events. An event is due
// if its delay has elapsed or its lease has expired. An expired lease does not use up an attempt.
//
// Events that have used up their attempts or have [MaxStrikes] (a score that rises when their lease expires) become
// dead letters, up to [MaxDeadPerClaim].
func (l *Ledger) Claim(c Claim) Claimed {
	var plan turnPlan
	switch {
	case c.BesideRedrive:
		plan = l.planRedrive(&c)
	case l.needsTurns(&c):
		plan = l.planTurns(&c)
	default:
		return l.claimEvents(c, turnPlan{})
	}
	claimed := l.claimEvents(c, plan)
	if claimed.Changed() {
		return claimed
	}
	// The fairness plan (claim_turns.go) reserved slots for events that could not be leased, so try again without it.
	return l.claimEvents(c, turnPlan{})
}

// claimEvents performs both steps of a claim, within the limits of the plan.
func (l *Ledger) claimEvents(request Claim, plan turnPlan) Claimed {
	if request.Max < 1 {
		return Claimed{}
	}
	if request.Ordered && l.runs.hasInFlight(request.Now) {
		return Claimed{}
	}
	c := claimer{request: request, plan: plan, slotsLeft: int64(request.Max), rejectionsLeft: MaxDeadPerClaim}
	if request.Alone {
		c.slotsLeft = 1
	}
	if request.Keys != nil {
		c.keys = newKeyCount(request.Keys)
		if !c.keys.addInFlight(&l.runs, request.Now) {
			return Claimed{KeyUnknown: true} // guessing the key of an in-flight event could break the order
		}
	}
	mayNewFollow := c.claimOpenEvents(l)
	if mayNewFollow && c.slotsLeft > 0 && !request.Alone {
		c.claimNewEvents(l)
	}
	c.result.KeyUnknown = c.hasKeys() && c.keys.hasUnknown
	return c.result
}

type claimer struct {
	request Claim
	plan    turnPlan

	// Updated for each event that the claim examines.
	slotsLeft      int64
	rejectionsLeft int64
	keys           *keyCount // nil unless hasKeys
	result         Claimed
}

// hasKeys reports whether the group orders or limits its events per key.
func (c *claimer) hasKeys() bool { return c.request.Keys != nil }

func (c *claimer) slotsForOpenEvents() int64 { return c.slotsLeft - c.plan.slotsForNewEvents }

// fillSlots takes as many events from the range as there are free slots, and returns them without leasing them.
func (c *claimer) fillSlots(r Range) Range {
	r = r.first(c.slotsLeft)
	c.slotsLeft -= r.len()
	return r
}

// lease adds a span to the result and uses up its slots. The caller must put the returned run into the ledger.
func (c *claimer) lease(s Span) Run {
	c.slotsLeft -= s.To - s.From + 1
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
