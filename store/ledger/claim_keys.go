package ledger

// A claim first leases open events, such as retries, and then new ones. This file has the first step for a group with
// OrderingKey or MaxPerKey. It walks through the unfinished events, and leases each if it is due and its key is free.
// With OrderingKey:
//
//	sequence  key    before the claim   the claim
//	1         alice  leased to another  passes it: alice is busy
//	2         bob    due                leases it
//	3         alice  due                leaves it, behind 1
//	4         bob    due                leases it, too: one consumer handles 2 and then 4
//
// The claim may also reject an event (make it a dead letter) or hide it: delay a possible poison message, so that no other process takes it before
// this one fetches it alone.
//
// The editor (edit.go) is the iterator. Its current run is a range of events in the same state, and begins with the next event.
//
// A change must keep two rules, which TestOperationsAgainstModel checks:
//
//   - Report each event that is not in flight to c.keys, which tracks the busy keys (keys.go), unless it is rejected. With OrderingKey,
//     later events of its key must wait behind it, new ones too.
//   - If the claim leases or hides an event of an ordered key (c.keys.taken), it ends the expired leases of that key's later events.
//     Otherwise the consumer that had leased them could still renew or finish one, out of order.

// takeByKey walks through the runs, and reports whether it got to their end. A claim may reserve places for new events.
// If only those are left, the walk goes on, because of the first rule. It stops if no place is left, if the caller does
// not know an event's key (a ledger stores none), or if it has passed MaxBehind (10,000) waiting events, which bounds
// its work.
func (c *claimer) takeByKey(e *editor) (isAtEnd bool) {
	for e.more() {
		if e.current.inFlight(c.request.Now) {
			e.keepRun()
			continue
		}
		if c.placesLeft <= 0 || !c.keys.canLookFurther() {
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

// takeEvent leases, rejects, hides or passes the next event, and reports it to c.keys.
func (c *claimer) takeEvent(e *editor, key uint64) {
	sequence := e.current.From
	wasHeld := e.current.isHeld()
	done := actionKeep
	switch {
	case e.current.At > c.request.dueBy(): // it is not due
	case c.placesForOpenEvents() <= 0: // the remaining places are reserved for new events
	case !c.keys.isFree(sequence, key):
		c.result.KeyWaits = true
		c.result.Blocked = ExtendRanges(c.result.Blocked, sequence)
	case c.keys.taken[key] && c.wouldHide(e.current): // no fetch could take the suspect before the leased event is finished
		c.result.KeyWaits = true
	case c.hasTurn(&e.current, key):
		done = c.takeRun(e, sequence) // it moves the editor on, unless it returns actionKeep
	}

	switch done {
	case actionLease:
		c.keys.addLeased(key)
		// A held event was deferred by an open circuit breaker, so it will probably fail again. Those behind it would be leased in vain.
		if wasHeld && c.keys.isInOrder {
			c.keys.addWaiting(key)
		}
	case actionHide:
		c.keys.addHidden(key)
	case actionKeep:
		c.passEvent(e, key)
		c.keys.addWaiting(key)
	case actionReject: // a dead letter blocks nothing
	}
}

// hasTurn reports whether the claim may lease the run's first event. If very many retries wait, c.plan allows only those that have been
// due longest. Once an event of an ordered key is taken, the later ones may follow it.
func (c *claimer) hasTurn(run *Run, key uint64) bool {
	_, isAllowed := c.plan.allowsThrough(&c.request, run)
	return isAllowed || c.keys.taken[key]
}

// passEvent moves past the next event, which is not in flight. It applies the second rule.
func (c *claimer) passEvent(e *editor, key uint64) {
	isExpired := e.current.State == Leased
	if isExpired && c.keys.taken[key] {
		e.endFirstLease()
	} else {
		e.keepThrough(e.current.From)
	}
}

// endLaterLeases applies the second rule to the remaining runs, if the walk stops before their end.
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
			c.passEvent(e, key)
		} else { // it may be a key that the claim has taken
			e.endFirstLease()
		}
	}
}

// endFirstLease ends the expired lease of the next event, which makes the event available.
func (e *editor) endFirstLease() { e.replaceThrough(e.current.From, e.current.afterExpiry()) }
