package ledger

import "math"

// A ledger is stored as one value, so it must stay small. If many open events wait for a retry or for their key,
// package waiting moves them out of the ledger's runs into rows of the store. The ledger keeps only a summary of these
// rows. That is enough to tell its committed offset, its lag and when something is due, without reading a row.
//
// Package waiting keeps the summary true: it changes rows and summary in one atomic write, which TestWaitingRowsAgreeWithAModel in
// package delivery checks. The summary is a part of the stored encoding, so a new field needs a new version; see format.go.

// Rows summarizes the open events that are stored in waiting rows outside the ledger; see package waiting. It is
// zero if there are none.
type Rows struct {
	// Set is a random number that marks the rows as this ledger's. A seek replaces the ledger, and the new one has another number, so it
	// forgets all old rows at once.
	Set int64
	// Stamp is a random number that changes whenever the rows do. Cached rows are valid as long as it stays the same.
	Stamp int64
	// Count is the total number of events, Failed counts those with a failed attempt, and PutOff counts those that
	// were only released with a delay. The rest are waiting behind an earlier event with their key, or for their
	// key's round-robin turn.
	Count, Failed, PutOff int64
	// Floor is the lowest sequence in any row.
	Floor int64
	// waiting/position.go and waiting/idle_keys.go encode Due. storekit/group.go, pgstore's count_ledger.sql and
	// mysqlstore's rheo_lag view decode it.

	// Due is either a time before which no row can be leased, or a position in the queue of keys, which is always
	// due. A position is the time at which the key joined the queue divided by 16, and is at most 1<<48. A fetch that has
	// found idle keys with a backlog stores that time in seconds instead.
	Due int64
	// InOrder says that the rows of a key are sorted by sequence, and not by due time.
	InOrder bool
	// Unranked is the sequence number at which re-sorting resumes, or 0 if it is complete. Rows are re-sorted a
	// page at a time after the group's ordering changes.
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
