package ledger

// This file redelivers open events for a group with OrderingKey or MaxPerKey. The claim walks through the unfinished
// events with an editor (edit.go), and leases each event that is due and whose key is free. With OrderingKey:
//
//	sequence  key    before the claim   the claim
//	1         alice  leased elsewhere   notes that alice is busy
//	2         bob    due                leases it
//	3         alice  due                leaves it waiting behind 1
//	4         bob    due                leases it too, so one consumer handles 2 and then 4
//
// The claim may also dead-letter an event, or hide a possible poison message: delay it, so that no other process takes
// it before this process can fetch it alone.
//
// TestOperationsAgainstModel checks two invariants:
//
//   - Every event that is neither in flight nor dead-lettered is reported to c.keys (keys.go), because with OrderingKey
//     the key's later events, including new ones, must wait behind it.
//   - When the claim leases or hides an event of an ordered key, it ends the expired leases on that key's later events.
//     Otherwise their previous consumer could still renew or finish them out of order.

// takeByKey walks through the runs and reports whether it reached their end. It continues even if the only slots left
// are reserved for new events, because those events need to know which keys are busy. It stops when every slot is
// filled, when an event's key is unknown, or after MaxBehind waiting events.
func (c *claimer) takeByKey(e *editor) (isAtEnd bool) {
	for e.more() {
		if e.current.inFlight(c.request.Now) {
			e.keepRun()
			continue
		}
		if c.slotsLeft <= 0 || !c.keys.canContinue() {
			c.endLaterLeases(e)
			return false
		}
		if c.plan.limitRedriven(&e.current) < e.current.From {
			if c.skipRedriven(e) {
				continue
			}
			c.endLaterLeases(e)
			return false
		}
		key, isKnown := c.keys.lookUp(e.current.From)
		if !isKnown {
			c.endLaterLeases(e)
			return false
		}
		c.takeEvent(e, key)
	}
	return true
}

// takeEvent leases, dead-letters, hides or leaves the next event, and reports the outcome to c.keys.
func (c *claimer) takeEvent(e *editor, key uint64) {
	sequence := e.current.From
	wasHeld := e.current.isHeld()
	done := actionKeep
	switch {
	case e.current.At > c.request.dueBy(): // not due yet
	case c.slotsForOpenEvents() <= 0: // the remaining slots are reserved for new events
	case !c.keys.isFree(sequence, key):
		c.result.KeyWaits = true
		c.result.Blocked = ExtendRanges(c.result.Blocked, sequence)
	// A possible poison message must wait for its key's event that we just took.
	case c.keys.taken[key] && c.wouldHide(e.current):
		c.result.KeyWaits = true
	case c.hasTurn(&e.current, key):
		done = c.takeRun(e, sequence) // advances the editor, unless it returns actionKeep
	}

	switch done {
	case actionLease:
		c.keys.addLeased(key)
		// An event that the circuit breaker deferred will probably fail again, so don't lease the events behind it.
		if wasHeld && c.keys.isInOrder {
			c.keys.addWaiting(key)
		}
	case actionHide:
		c.keys.addHidden(key)
	case actionKeep:
		c.leaveOpen(e, key)
		c.keys.addWaiting(key)
	case actionReject: // a dead letter does not block its key
	}
}

// hasTurn reports whether the fairness plan (claim_turns.go) lets the claim lease the run's first event. When many
// retries are waiting, the plan allows only the longest overdue, but once an event of an ordered key is taken, the
// key's later events may follow.
func (c *claimer) hasTurn(run *Run, key uint64) bool {
	_, isAllowed := c.plan.allowsThrough(&c.request, run)
	return isAllowed || c.keys.taken[key]
}

// leaveOpen moves past the next event without leasing it. If the event's lease has expired and the claim has taken an
// earlier event with the same key, leaveOpen ends that lease.
func (c *claimer) leaveOpen(e *editor, key uint64) {
	isExpired := e.current.State == Leased
	if isExpired && c.keys.taken[key] {
		e.endFirstLease()
	} else {
		e.keepThrough(e.current.From)
	}
}

// endLaterLeases is called when the walk stops early. In the remaining runs, it ends the expired leases on keys that
// the claim has taken.
func (c *claimer) endLaterLeases(e *editor) {
	if len(c.keys.taken) == 0 {
		return
	}
	for e.more() {
		if !e.current.isExpired(c.request.Now) {
			e.keepRun()
			continue
		}
		key, isKnown := c.request.Keys.Of(e.current.From)
		if isKnown {
			c.leaveOpen(e, key)
		} else { // to be safe, assume that the claim has taken this key
			e.endFirstLease()
		}
	}
}

// endFirstLease makes the next event, whose lease has expired, available again.
func (e *editor) endFirstLease() { e.replaceThrough(e.current.From, e.current.afterExpiry()) }
