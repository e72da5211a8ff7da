package ledger

import "math"

// A ledger is stored as one value, so it must stay small. If many open events wait for a retry or for their key,
// package waiting moves them out of the ledger's runs into rows of the store. The ledger keeps only a summary of these
// rows. That is enough to tell its committed offset, its lag and when something is due, without reading a row.
//
// Package waiting keeps the summary true: it changes rows and summary in one atomic write, which TestWaitingRowsAgreeWithAModel in
// package delivery checks. The summary is a part of the stored encoding, so a new field needs a new version; see format.go.

// Rows sums up the open events that wait in rows beside a ledger; see package waiting. It is zero if there are none.
type Rows struct {
	// Set is a random number that marks the rows as this ledger's. A seek replaces the ledger, and the new one has another number, so it
	// forgets all old rows at once.
	Set int64
	// Stamp is a random number that changes with each change of the rows. What a process has read of them is valid
	// while the stamp is the same.
	Stamp int64
	// Count is the number of events. Failed of them have had a failed attempt, and PutOff others were released with a delay. The others wait
	// behind an earlier event of their key, or until the round-robin over the keys reaches them.
	Count, Failed, PutOff int64
	// Floor is the lowest sequence in any row.
	Floor int64
	// Due is a time before which no row can be leased, or a position in the queue of keys, which is always due. A
	// position is at most 1<<48: the time at which the key has joined the queue, divided by 16. waiting/position.go makes
	// it, and storekit/group.go, count_ledger.sql of pgstore and the view rheo_lag of mysqlstore decode it.
	Due int64
	// InOrder says that the rows of a key are sorted by sequence, and not by due time.
	InOrder bool
	// After a change of the group's ordering, the rows are sorted again page by page. Unranked is the sequence at which that goes on,
	// or 0 if it is done.
	Unranked int64
}

// Rows returns what the ledger knows of its rows. [Ledger.Frontier], [Ledger.Count], [Ledger.Due] and [Ledger.Held]
// (until when an ordered partition is blocked) include them. An ordered [Claim] stops at their Floor. Other methods see
// only the events in runs.
func (l *Ledger) Rows() Rows { return l.rows }

// SetRows replaces the summary. It is for package waiting. A summary without events becomes zero, so that a state has one encoding.
func (l *Ledger) SetRows(r Rows) {
	l.rows = r
	if r.Count == 0 {
		l.rows = Rows{}
	}
}

// WakeRows makes the next fetch look at the rows. Call it after a change of the ordering, which may free events.
func (l *Ledger) WakeRows() { l.rows.Due = dueAtOnce }

// Load adds events that have waited in a row. The runs must be available (not leased), ascending, and not above the
// cursor.
func (l *Ledger) Load(runs []Run) { l.runs.overwrite(runs) }

// rowFloor returns the lowest sequence in a row, or [math.MaxInt64].
func (l *Ledger) rowFloor() int64 {
	if l.rows.Count == 0 {
		return math.MaxInt64
	}
	return l.rows.Floor
}
