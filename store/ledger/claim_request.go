package ledger

// This file defines the request and result of Ledger.Claim (claim.go). Package storeparts fills in the request, and turns
// the result into deliveries and dead letters.
//
// Stores in other modules use these types, so never remove a field, and make sure that a new Claim field changes
// nothing when it is zero. If a new Claimed field reports a change to the ledger, add it to Changed, or stores won't
// save that change.

// A Claim asks the ledger to lease events for one fetch.
type Claim struct {
	ID       uint64 // the fencing token, which must be unique within this ledger
	Consumer string
	Now      int64 // decides which events are due
	Expires  int64 // when the new leases expire
	Max      int   // the maximum number of events; if it is below 1, Claim does nothing

	// First and High are the partition's first and last sequence numbers. New events before First count as missed.
	First, High int64

	// Selection lists the new events that match the group's filter. It is nil if the group has no filter.
	Selection *Selection

	// MaxRuns holds back new events while the ledger has at least this many runs (ranges of open events in the same
	// state). Open events are still redelivered, so the number can fall again. A value below 1 means no limit.
	MaxRuns int

	// Ordered delivers the partition in order, with one batch in flight at a time. Claim does nothing while any lease
	// is valid. Otherwise it leases open events in order and stops at the first that is not due, dead-lettering any
	// poison messages along the way.
	Ordered bool

	// Alone makes Claim return one suspect (see [MaxStrikes]) and nothing else. Without it, Claim returns no suspects.
	Alone bool

	// TakesTurns keeps retries from starving other events. While more than [FewDelayed] events are delayed, they
	// are leased in the order in which they became due, and leave up to half of Max to the others. It has no effect
	// with Ordered or Alone.
	TakesTurns bool

	// BesideRedrive limits redriven events to a share of Max, so that they starve neither new events nor other open
	// ones. Don't combine it with TakesTurns or Ordered.
	BesideRedrive bool

	// OpenFirst gives due open events strict priority over new ones, even with TakesTurns.
	OpenFirst bool

	// Keys orders or limits the events in flight per key. It is nil if the group does neither.
	Keys *Keys
}

// Selection lists the events with After < sequence <= Through that match a group's filter. Claim offers no other
// new events.
type Selection struct {
	After, Through int64
	Ranges         []Range // ascending; neither overlapping nor adjacent
}

// A Span is a range of events that a claim has leased with the same attempt, reason and strikes.
type Span struct {
	From, To int64 // inclusive
	Attempt  int   // starts at 1
	Reason   string
	Strikes  int  // rises when a lease expires; see [MaxStrikes]
	Alone    bool // see [Claim.Alone]
	WasHeld  bool // a circuit breaker had deferred the events
	WasWoken bool // [Ledger.Wake] or [Ledger.RetryNow] cut that deferral short
}

// Len returns the number of sequences in the span.
func (s Span) Len() int { return int(s.To - s.From + 1) }

// Dead is a range of events that were rejected with the same attempts and reason.
type Dead struct {
	From, To int64 // inclusive
	Attempts int
	Reason   string
}

// Claimed lists the events that a Claim leased and rejected, each in ascending order. Consecutive events in the
// same state share an entry.
type Claimed struct {
	Spans []Span
	Dead  []Dead
	// Suspect is true if a suspect is due. Any suspects that are not waiting for an earlier event are then hidden
	// from other processes for [SuspectDelay], which gives the caller time to fetch them with Alone.
	Suspect bool
	// Missed counts the new events that the partition no longer has, and Unselected those that the filter excludes. The
	// cursor has moved past both, so they are finished.
	Missed, Unselected int64
	// Behind lists the new events that are now queued behind others with the same key.
	Behind []Range
	// Blocked is like Behind, but lists due events that were already open. It covers only those that the claim
	// examined.
	Blocked []Range
	// ChangedRows is true if package waiting, which wraps Claim, has changed the rows that it keeps outside the ledger.
	ChangedRows bool
	// Moved is positive if package waiting reached its work limit for one fetch, in which case you should fetch
	// again immediately. It is the number of events that were moved into rows or re-sorted, but at least 1.
	Moved int64
	// KeyWaits is true if an event is waiting only for another with the same key, like those in Behind and Blocked.
	// Fetch again when that event finishes.
	KeyWaits bool
	// KeyUnknown is true if Claim stopped early because it did not know an event's key.
	KeyUnknown bool
	// LateKeys identifies new events that were leased before their keys were known and have to be released. It is nil
	// if there is nothing to check.
	LateKeys *LateKeys
}

// Changed reports whether the ledger has changed and must be written.
func (c *Claimed) Changed() bool {
	return len(c.Spans) > 0 || len(c.Dead) > 0 || c.Suspect || c.Missed > 0 || c.Unselected > 0 || len(c.Behind) > 0 || c.ChangedRows
}

// appendSpan appends s, merging it into the last span if they are adjacent and in the same state.
func appendSpan(spans []Span, s Span) []Span {
	if len(spans) == 0 {
		return append(spans, s)
	}
	last := &spans[len(spans)-1]
	isSameState := last.Attempt == s.Attempt && last.Reason == s.Reason && last.Strikes == s.Strikes &&
		last.WasHeld == s.WasHeld && last.WasWoken == s.WasWoken
	if isSameState && last.To == s.From-1 {
		last.To = s.To
		return spans
	}
	return append(spans, s)
}

// appendDead is like appendSpan, for dead letters.
func appendDead(list []Dead, d Dead) []Dead {
	if len(list) == 0 {
		return append(list, d)
	}
	last := &list[len(list)-1]
	isSameState := last.Attempts == d.Attempts && last.Reason == d.Reason
	if isSameState && last.To == d.From-1 {
		last.To = d.To
		return list
	}
	return append(list, d)
}
