package ledger

// This file moves a ledger's cursor. It is the second step of a claim, in which a fetch fills the rest of its batch
// (placesLeft) with new events (claim.go). Each event that the cursor passes becomes one of these:
//
//	missed      the partition no longer has it              finished
//	unselected  the group's filter excludes it              finished
//	leased      this fetch delivers it                      in a run (a range of unfinished events)
//	available   it waits for its key, or OpenNew opened it  in a run
//
// An event up to the cursor that is in no run counts as finished, so a cursor that moves too far loses events. That is why only
// skipMissed, skipTo and addNewRun move it here. TestOperationsAgainstModel checks that no event is lost.

// claimNewEvents leases new events, as long as the claim has places.
func (c *claimer) claimNewEvents(l *Ledger) {
	c.result.Missed = l.skipMissed(c.request.First)
	take := func(r Range) { c.leaseNew(l, r) }
	switch {
	case c.hasKeys() && c.request.Keys.Late: // lease events of any key, and let the caller check them afterwards
		c.result.LateKeys = &LateKeys{lastChecked: l.cursor, keys: c.keys}
	case c.hasKeys():
		take = func(r Range) { c.leaseNewByKey(l, r) }
	}
	c.walkNewEvents(l, take)
}

// OpenNew makes up to c.Max new events available, without a lease. It skips missed and unselected events as
// [Ledger.Claim] does, and leaves unfinished events as they are. Package waiting uses it to queue new events by
// key, if keys take turns.
func (l *Ledger) OpenNew(c Claim) Claimed {
	c.Keys = nil // without a lease, it does not matter whether a key is busy
	opener := claimer{request: c, placesLeft: int64(c.Max)}
	opener.result.Missed = l.skipMissed(c.First)
	opener.walkNewEvents(l, func(r Range) {
		r = opener.fillPlaces(r)
		l.addNewRun(&Run{From: r.From, To: r.To, State: Available})
	})
	return opener.result
}

// walkNewEvents calls take for each range of new events that the group wants, and skips the events between them. A range begins right
// after the cursor. Take must move the cursor over the whole range, or else leave canTakeNew false.
func (c *claimer) walkNewEvents(l *Ledger, take func(Range)) {
	selection := c.request.Selection
	if selection == nil { // the group has no filter
		if c.canTakeNew(l) && l.cursor < c.request.High {
			take(Range{l.cursor + 1, c.request.High})
		}
		return
	}
	if selection.After > l.cursor { // the group was moved back after the events were selected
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
	isStoppedByKeys := c.hasKeys() && !c.keys.canLookFurther()
	return c.placesLeft > 0 && !l.isFull(c.request.MaxRuns) && !isStoppedByKeys
}

// isFull reports whether the ledger has too many runs to take new events. A maxRuns below 1 is no limit.
func (l *Ledger) isFull(maxRuns int) bool { return maxRuns > 0 && l.runs.count >= maxRuns }

// leaseNew leases the beginning of the range, without looking at keys.
func (c *claimer) leaseNew(l *Ledger, r Range) {
	r = r.first(c.placesLeft)
	run := c.lease(Span{From: r.From, To: r.To, Attempt: 1})
	l.addNewRun(&run)
}

// leaseNewByKey leases the events of the range whose key is free. The others become available, so that a busy key does not stop the cursor.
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
