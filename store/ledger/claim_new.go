package ledger

// This file is the second step of a claim (claim.go), which fills the rest of the batch with new events by advancing
// the cursor. Each event that the cursor moves over ends up in one of four states:
//
//	missed      the partition no longer has it              finished
//	unselected  the group's filter excludes it              finished
//	leased      this fetch delivers it                      in a run (a range of unfinished events)
//	available   it waits for its key, or OpenNew opened it  in a run
//
// An event at or before the cursor counts as finished unless it is in a run, so moving the cursor too far loses events.
// Move it only through skipMissed, skipTo and addNewRun. TestOperationsAgainstModel checks that no event is lost.

func (c *claimer) claimNewEvents(l *Ledger) {
	c.result.Missed = l.skipMissed(c.request.First)
	take := func(r Range) { c.leaseNew(l, r) }
	switch {
	case c.hasKeys() && c.request.Keys.Late: // lease regardless of key; the caller checks the keys afterwards
		c.result.LateKeys = &LateKeys{lastChecked: l.cursor, keys: c.keys}
	case c.hasKeys():
		take = func(r Range) { c.leaseNewByKey(l, r) }
	}
	c.walkNewEvents(l, take)
}

// OpenNew makes up to c.Max new events available without leasing them. It skips missed and filtered-out events as
// [Ledger.Claim] does, and leaves open events unchanged. Package waiting uses it to queue new events by key when keys
// take turns.
func (l *Ledger) OpenNew(c Claim) Claimed {
	c.Keys = nil // busy keys only matter for leasing
	opener := claimer{request: c, slotsLeft: int64(c.Max)}
	opener.result.Missed = l.skipMissed(c.First)
	opener.walkNewEvents(l, func(r Range) {
		r = opener.fillSlots(r)
		l.addNewRun(&Run{From: r.From, To: r.To, State: Available})
	})
	return opener.result
}

// walkNewEvents calls take for each range of new events that match the group's filter, and skips the events in between.
// Each range starts right after the cursor. If take does not move the cursor to the end of the range, canTakeNew must
// be false afterwards.
func (c *claimer) walkNewEvents(l *Ledger, take func(Range)) {
	selection := c.request.Selection
	if selection == nil { // the group has no filter
		if c.canTakeNew(l) && l.cursor < c.request.High {
			take(Range{l.cursor + 1, c.request.High})
		}
		return
	}
	if selection.After > l.cursor { // the group was rewound after the filter was applied
		return
	}
	for _, r := range selection.Ranges {
		for max(l.cursor, r.From-1) < r.To {
			if !c.canTakeNew(l) {
				return
			}
			c.result.Unselected += l.skipTo(r.From - 1)
			take(Range{l.cursor + 1, r.To})
		}
	}
	c.result.Unselected += l.skipTo(selection.Through)
}

func (c *claimer) canTakeNew(l *Ledger) bool {
	isStoppedByKeys := c.hasKeys() && !c.keys.canContinue()
	return c.slotsLeft > 0 && !l.isFull(c.request.MaxRuns) && !isStoppedByKeys
}

// isFull reports whether the ledger has too many runs to accept new events. A maxRuns below 1 means no limit.
func (l *Ledger) isFull(maxRuns int) bool { return maxRuns > 0 && l.runs.count >= maxRuns }

// leaseNew leases as many events of the range as fit, regardless of their keys.
func (c *claimer) leaseNew(l *Ledger, r Range) {
	r = r.first(c.slotsLeft)
	run := c.lease(Span{From: r.From, To: r.To, Attempt: 1})
	l.addNewRun(&run)
}

// leaseNewByKey leases the events of the range whose key is free. It leaves the rest open, so that a busy key doesn't
// hold up the cursor.
func (c *claimer) leaseNewByKey(l *Ledger, r Range) {
	for sequence := r.From; sequence <= r.To && c.canTakeNew(l); sequence++ {
		key, isKnown := c.keys.lookUp(sequence)
		switch {
		case !isKnown:
			return
		case c.keys.isFree(sequence, key):
			c.leaseNew(l, Range{sequence, sequence})
			c.keys.addLeased(key)
		default:
			l.addNewRun(&Run{From: sequence, To: sequence, State: Available})
			c.keys.addWaiting(key)
			c.result.KeyWaits = true
			c.result.Behind = ExtendRanges(c.result.Behind, sequence)
		}
	}
}
