package ledger

import "math"

// A ledger is stored as a single value, so it has to stay small. When many open events are waiting for a retry or for
// their key, package waiting parks them in separate rows. The ledger keeps only a summary of those rows, which is
// enough to calculate the committed offset, the lag and the next due time.
//
// Package waiting changes the rows and the summary in one atomic write, which TestWaitingRowsAgreeWithAModel in package
// delivery checks. The summary is part of the stored encoding, so a new field needs a new version; see format.go.

// Rows summarizes the open events that are stored in waiting rows outside the ledger; see package waiting. It is
// zero if there are none.
type Rows struct {
	// Set is a random number that ties the rows to this ledger. A seek creates a ledger with a different number, which
	// disowns all the old rows at once.
	Set int64
	// Stamp is a random number that changes whenever the rows do. Cached rows are valid as long as it stays the same.
	Stamp int64
	// Count is the total number of events, Failed counts those with a failed attempt, and PutOff counts those that
	// were only released with a delay. The rest are waiting behind an earlier event with their key, or for their
	// key's round-robin turn.
	Count, Failed, PutOff int64
	// Floor is the lowest sequence in any row.
	Floor int64
	// waiting/position.go and waiting/idle_keys.go encode Due. storekit/partition.go and mysqlstore's rheo_lag view
	// decode it.

	// Due is either a time before which no row can be leased, or a position in the queue of keys, which is always due.
	// A position is the time at which the key joined the queue divided by 16, and is at most 1<<48. A fetch that has
	// found idle keys with a backlog stores that time in seconds instead.
	Due int64
	// InOrder is true if each key's rows are sorted by sequence number instead of by due time.
	InOrder bool
	// Unranked is the sequence number at which re-sorting resumes, or 0 if it is complete. Rows are re-sorted a
	// page at a time after the group's ordering changes.
	Unranked int64
}

// Rows returns the summary of the ledger's waiting rows. [Ledger.Frontier], [Ledger.Count], [Ledger.Due] and
// [Ledger.Held] take the rows into account, and an ordered [Claim] stops at their Floor. Other methods see only the
// events in runs.
func (l *Ledger) Rows() Rows { return l.rows }

// SetRows replaces the summary on behalf of package waiting. An empty summary is zeroed, so that each state has only
// one encoding.
func (l *Ledger) SetRows(r Rows) {
	l.rows = r
	if r.Count == 0 {
		l.rows = Rows{}
	}
}

// WakeRows makes the next fetch examine the rows. Call it after the group's ordering changes, since that may unblock
// events.
func (l *Ledger) WakeRows() { l.rows.Due = dueAtOnce }

// Load moves events from waiting rows back into the ledger. The runs must be available (not leased), ascending, and not
// beyond the cursor.
func (l *Ledger) Load(runs []Run) { l.runs.overwrite(runs) }

// rowFloor returns the lowest sequence in any waiting row, or [math.MaxInt64] if there are no rows.
func (l *Ledger) rowFloor() int64 {
	if l.rows.Count == 0 {
		return math.MaxInt64
	}
	return l.rows.Floor
}
