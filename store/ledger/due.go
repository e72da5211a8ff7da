package ledger

import (
	"math"
	"slices"
)

// A fetch should not load and decode every ledger only to find that nothing can be leased. So Due and Held sum up a
// ledger in a time, which a store keeps in a column beside it. For example, if the only open event is a retry at 09:05,
// Due returns 09:05, and until then the store skips the partition unless it has new events.
//
// Open events are in runs, which are ranges in the same state, or in l.rows, outside the ledger (rows.go). Runs are
// grouped in chunks, and each chunk caches its earliest At and its latest expiry (runs.go).
//
// A time that is too early costs only a read. One that is too late leaves events waiting, so a change must err on the early side.
// TestDueAndHeld has examples.

// Due returns the earliest time at which a [Claim] may find an open event to lease again, or [math.MaxInt64] if none is open.
// If a store keeps it beside the ledger, it can skip a partition without decoding the ledger.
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
	// If the first open event is in a row, its due time is not known here. Then only leases count, which errs on the early side.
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
