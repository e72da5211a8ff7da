package waiting

import "slices"

// This file has what one operation, such as a fetch, knows of one lane. It does no I/O. Only its methods change a
// lane, and commit.go computes the write for each lane with isChanged.
//
// Rows are sorted by due time, or by sequence if the key must stay in order (findRank in move.go). A lane may have a
// million rows, so an operation reads only its beginning. The head carries the lane's turn: the time from which a fetch
// may serve it, or a position. Fetches serve the lanes by their turns, so findTurn and findSortKey decide
// their order.
//
// Rank is a row's sort key. It is firstRank for the backlog, and for all rows of a key that must stay in order, even
// those with a due time. The other rows are "delayed", whether or not they are due: their Rank is their due time.
//
// Two rules must hold, which TestWaitingRowsAgreeWithAModel in package delivery checks: take rows from the front only while knowsHead is
// true, and never let a turn come before the head is due. Times are Unix microseconds.

// lane has what an operation knows of a lane. Each of its rows stands for a range of sequences.
type lane struct {
	// rows has the rows that were read and are still in the lane, and those that were added. Call sortRows after adding some.
	rows      []Row
	isChanged bool // the rows or the turn may differ from the stored ones

	// How far the stored rows were read from the front.
	readDepth  int  // how many rows were asked for
	lastRead   Row  // valid if readDepth > 0; all unread rows come after it
	isComplete bool // no stored row is unread

	hasReadDelayed bool // the delayed rows behind the backlog were asked for, too

	// What the next turn depends on.
	storedHead  Row // valid if its isHead is true; otherwise the lane is new, or its head was not read
	turnChange  turnChange
	closedUntil int64 // for turnClosed
}

// turnChange says what the operation has done to a lane's place in the queue of lanes.
type turnChange int

const (
	turnKept     turnChange = iota
	turnServed              // the fetch has leased one of its events
	turnClosed              // its key must wait, as for a rate limit
	turnReopened            // that wait has ended early
)

// addStored adds a row that the store has. That is no change.
func (l *lane) addStored(r Row) {
	l.rows = append(l.rows, r)
	if r.isHead() {
		l.storedHead = r
	}
}

// advanceRead notes that a read from the front has returned all stored rows up to r.
func (l *lane) advanceRead(r Row) { l.lastRead = r }

// endRead ends a read from the front, which has asked for so many rows, and found so many.
func (l *lane) endRead(asked, found int) {
	l.sortRows()
	l.readDepth = asked
	l.isComplete = found < asked
}

func (l *lane) noteNothingStored() { l.isComplete = true }

// tryBeginDelayedRead reports whether unread backlog may hide delayed rows. It is true only once: the caller reads them.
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

// takeRows removes whole rows, which isTaken names by their last sequence.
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

// findTurn returns the next turn of a lane that has rows.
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
	case due > dueAtOnce: // the lane joins the queue anew, at its head's due time. A head without a delay has the time 0, and must not jump the queue
		return due
	}
	return turnAt(now)
}

// hasPlaceInQueue reports whether the stored turn still counts: it has come, or the lane is closed. Any other turn is only the due time
// of the stored head, and the lane may have a new head that is due earlier.
func (l *lane) hasPlaceInQueue(now int64) bool {
	return l.storedHead.isHead() && (l.storedHead.Turn <= now || l.storedHead.isClosed(now))
}

func (l *lane) sortRows() { slices.SortFunc(l.rows, compareInLane) }

// knowsHead reports whether rows[0] is the lane's first row, or the lane is known to be empty.
func (l *lane) knowsHead() bool {
	if l.isComplete {
		return true
	}
	return l.readDepth > 0 && len(l.rows) > 0 && compareInLane(l.rows[0], l.lastRead) <= 0
}

// isKnownToWait reports whether the lane has nothing to give now, whatever its unread rows are.
func (l *lane) isKnownToWait(now int64) bool { return l.knowsHead() && !l.isFirstRowDue(now) }

func (l *lane) isFirstRowDue(now int64) bool { return len(l.rows) > 0 && l.rows[0].Due <= now }

// takeDue removes up to wanted due events from the front, and appends their rows to a list. It splits the last row if that is too long.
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

// takeDelayed is takeDue for the delayed rows behind a backlog.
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

// joinRows makes one row of neighbours in the same state.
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
