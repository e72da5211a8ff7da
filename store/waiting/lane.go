package waiting

import "slices"

// A lane is the queue of one key's parked rows. This file holds what one operation, such as a fetch, knows about a
// lane, and does no I/O. Change a lane only through its methods, because commit.go writes only the lanes that have
// isChanged set.
//
// Rows are sorted by Rank and then by sequence (see findRank). The backlog has firstRank, as does every row of an
// ordered key. The remaining rows are "delayed", and their Rank is their due time, even if that has passed. Since a
// lane may have a million rows, an operation reads only the first few. The first row, or head, carries the lane's turn,
// which is either the time from which a fetch may serve the lane or a queue position (position.go).
//
// TestWaitingRowsAgreeWithAModel in package delivery checks two rules: take rows from the front only while knowsHead is
// true, and never give a lane its turn before its head is due.

type lane struct {
	// rows holds the stored rows that were read and not yet taken, plus any added rows. Call sortRows after adding
	// rows.
	rows      []Row
	isChanged bool // the rows or the turn may differ from what is stored

	// How far the stored lane has been read from the front.
	readDepth  int  // how many rows were requested
	lastRead   Row  // valid if readDepth > 0; all unread rows come after it
	isComplete bool // every stored row has been read

	hasReadDelayed bool // the delayed rows behind the backlog have been requested too

	// The inputs to findTurn.
	storedHead  Row // zero if the lane is new or its head hasn't been read
	turnChange  turnChange
	closedUntil int64 // for turnClosed
}

// A turnChange records how the operation has affected a lane's position in the round-robin queue.
type turnChange int

const (
	turnKept     turnChange = iota
	turnServed              // the fetch leased one of the lane's events
	turnClosed              // the key has to wait, for example for a rate limit
	turnReopened            // the key was allowed to continue early
)

// addStored adds a row that is already in the store, so it doesn't set isChanged.
func (l *lane) addStored(r Row) {
	l.rows = append(l.rows, r)
	if r.isHead() {
		l.storedHead = r
	}
}

// advanceRead records that every stored row up to r has been read.
func (l *lane) advanceRead(r Row) { l.lastRead = r }

// endRead records how many rows a read from the front requested and how many it found.
func (l *lane) endRead(asked, found int) {
	l.sortRows()
	l.readDepth = asked
	l.isComplete = found < asked
}

func (l *lane) noteNothingStored() { l.isComplete = true }

// tryBeginDelayedRead reports whether there may be delayed rows behind the unread part of the backlog. It returns true
// at most once, because the caller then reads those rows.
func (l *lane) tryBeginDelayedRead() bool {
	if l.isComplete || l.hasReadDelayed || l.lastRead.Rank != firstRank {
		return false
	}
	l.hasReadDelayed = true
	return true
}

func (l *lane) park(r Row) {
	l.rows = append(l.rows, r)
	l.isChanged = true
}

// takeRows removes the rows whose To is in isTaken.
func (l *lane) takeRows(isTaken map[int64]bool) {
	l.rows = slices.DeleteFunc(l.rows, func(r Row) bool { return isTaken[r.To] })
	l.isChanged = true
}

func (l *lane) markServed() {
	l.turnChange = turnServed
	l.isChanged = true
}

func (l *lane) close(until int64) {
	l.turnChange = turnClosed
	l.closedUntil = until
	l.isChanged = true
}

func (l *lane) reopen() {
	l.turnChange = turnReopened
	l.isChanged = true
}

// findTurn returns the next turn of a non-empty lane.
func (l *lane) findTurn(now int64) int64 {
	due := l.rows[0].Due
	turnAt := func(at int64) int64 {
		waitsForNothing := due <= lastPosition && at <= now
		if waitsForNothing {
			at = positionAt(at)
		}
		return max(due, at)
	}
	switch {
	case l.turnChange == turnClosed:
		return max(due, l.closedUntil)
	case l.turnChange == turnServed:
		return turnAt(now)
	case l.turnChange == turnKept && l.hasPlaceInQueue(now):
		if l.storedHead.Turn > lastPosition {
			return turnAt(l.storedHead.Turn)
		}
		return max(due, l.storedHead.Turn)
	// Rejoin the queue at the head's due time. A head without one would get turn 0 and jump the queue.
	case due > dueAtOnce:
		return due
	}
	return turnAt(now)
}

// hasPlaceInQueue reports whether the lane keeps its stored turn, which it does if the turn has come or was postponed,
// for example by a rate limit. Any other turn is just the old head's due time, and a new head may be due earlier.
func (l *lane) hasPlaceInQueue(now int64) bool {
	return l.storedHead.isHead() && (l.storedHead.Turn <= now || l.storedHead.isClosed(now))
}

func (l *lane) sortRows() { slices.SortFunc(l.rows, compareInLane) }

// knowsHead reports whether rows[0] is certainly the lane's first row, or the lane is certainly empty.
func (l *lane) knowsHead() bool {
	if l.isComplete {
		return true
	}
	return l.readDepth > 0 && len(l.rows) > 0 && compareInLane(l.rows[0], l.lastRead) <= 0
}

// isKnownToWait reports whether we can tell, without reading more rows, that the lane has no due events.
func (l *lane) isKnownToWait(now int64) bool { return l.knowsHead() && !l.isFirstRowDue(now) }

func (l *lane) isFirstRowDue(now int64) bool { return len(l.rows) > 0 && l.rows[0].Due <= now }

// takeDue removes up to wanted due events from the front of the lane, splitting a row if necessary, and appends their
// rows to list.
func (l *lane) takeDue(list []Row, wanted, now int64) (extended []Row, taken int64) {
	for taken < wanted && l.knowsHead() && l.isFirstRowDue(now) {
		r := l.rows[0]
		if r.len() <= wanted-taken {
			l.rows = l.rows[1:]
		} else {
			r.To = r.From + (wanted - taken) - 1
			l.rows[0].From = r.To + 1
		}
		list = append(list, r)
		taken += r.len()
		l.isChanged = true
	}
	return list, taken
}

// takeDelayed is like takeDue, but takes from the delayed rows behind the backlog.
func (l *lane) takeDelayed(list []Row, wanted, now int64) (extended []Row, taken int64) {
	first := slices.IndexFunc(l.rows, func(r Row) bool { return r.Rank != firstRank })
	if first <= 0 {
		return list, 0
	}
	delayed := lane{rows: l.rows[first:], isComplete: true}
	list, taken = delayed.takeDue(list, wanted, now)
	l.rows = append(l.rows[:first], delayed.rows...)
	l.isChanged = l.isChanged || delayed.isChanged
	return list, taken
}

// joinRows merges adjacent rows that have the same state.
func (l *lane) joinRows() {
	joined := l.rows[:0]
	for _, r := range l.rows {
		last := len(joined) - 1
		if last >= 0 && joined[last].canJoin(&r) {
			joined[last].To = r.To
		} else {
			joined = append(joined, r)
		}
	}
	l.rows = joined
}
