package ledger

import (
	"math"
	"slices"
)

// Due and Held each summarize a ledger as a single time, which a store saves in a column next to the ledger so that a
// fetch needn't decode it only to find nothing to lease. If the only open event is a retry at 09:05, for example, Due
// returns 09:05, and until then the store skips the partition unless it has new events.
//
// When in doubt, return an earlier time. Being too early costs only a read, whereas being too late leaves events
// waiting. TestDueAndHeld has examples.

// Due returns the earliest time at which a [Claim] may find an open event to redeliver, or [math.MaxInt64] if no event
// is open. A store that saves this time next to the ledger can skip a partition without decoding the ledger.
func (l *Ledger) Due() int64 {
	due := int64(math.MaxInt64)
	if l.rows.Count > 0 {
		due = l.rows.Due
	}
	for i := range l.runs.chunks {
		due = min(due, l.runs.chunks[i].due)
	}
	return due
}

// Held returns the time until which an Ordered [Claim] is blocked, because a lease is still valid or the first open
// event is not due. It is unrelated to circuit breaker holds.
func (l *Ledger) Held() int64 {
	blockedUntil := int64(math.MinInt64) // not blocked
	first := l.runs.firstRun()
	// If the first open event is parked in a waiting row, we don't know its due time, so we consider only the leases
	// and err on the early side.
	if first != nil && first.From <= l.rowFloor() {
		blockedUntil = first.At
	}
	for i := range l.runs.chunks {
		blockedUntil = max(blockedUntil, l.runs.chunks[i].leasedUntil)
	}
	return blockedUntil
}

// HasExpired reports whether a lease has expired without being settled, and no [Claim] has taken its events yet.
func (l *Ledger) HasExpired(now int64) bool {
	if l.runs.due > now {
		return false
	}
	isExpired := func(r Run) bool { return r.isExpired(now) }
	for _, c := range l.runs.chunks {
		if c.due <= now && slices.ContainsFunc(c.runs, isExpired) {
			return true
		}
	}
	return false
}
