package waiting

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file ends each operation on waiting rows. The operation has read a few rows (c.stored), and changed them in
// memory (c.lanes).
//
// commit computes the difference as a Write. For example, if a fetch has leased 101..105 of the row 101..900, the write
// removes that row and adds 106..900. It also updates the summary of the rows in the ledger. The caller stores both
// atomically.
//
// After each commit, TestWaitingRowsAgreeWithAModel in package delivery checks that:
//
//   - Each lane has exactly one row with a turn, and that is its first.
//   - The summary's counts and its Floor, the lowest sequence in a row, are exact.
//   - The summary's Due is not after any turn. If it is too early, that costs only a read.

// commit brings the ledger's summary of the rows up to date, and returns what the store must write. It returns nil if
// no row has changed.
func (c *change) commit(ctx context.Context) (*Write, error) {
	if err := c.readUnknownHeads(ctx); err != nil { // a lane may have a new head, which must get the turn
		return nil, err
	}
	w := c.findWrite()
	summary := c.summary
	summary.Due = c.chooseDue(w != nil)
	if w != nil {
		floor, err := c.findFloor(ctx, w)
		if err != nil {
			return nil, err
		}
		summary.Floor = floor
		if !c.hasRows() { // these are the first rows. They all carry the ID Set, which tells them from stale rows of an earlier ledger
			summary.Set = randomID()
		}
		w.Set = summary.Set
		summary.Stamp = randomID() // so that no process uses its cached rows any longer
		addCounts(&summary, w.Remove, -1)
		addCounts(&summary, w.Add, 1)
	}
	c.ledger.SetRows(summary)
	return w, nil
}

// findWrite gives the changed lanes their final rows, and compares them with the stored ones. A store never updates a row, so any
// difference means a removal and a new row.
func (c *change) findWrite() *Write {
	var w Write
	isKept := make(map[int64]bool) // by the field To, which identifies a row
	for _, l := range c.lanes {
		if !l.isChanged {
			continue
		}
		l.joinRows()
		for i, r := range l.rows {
			r.Turn = noTurn
			if i == 0 {
				r.Turn = l.findTurn(c.now)
			}
			if r.equalsExceptID(c.stored[r.To]) {
				isKept[r.To] = true
			} else {
				r.ID = randomID()
				w.Add = append(w.Add, r)
			}
		}
	}
	for _, r := range c.stored {
		if c.hasChanged(r.Lane) && !isKept[r.To] {
			w.Remove = append(w.Remove, r)
		}
	}
	if len(w.Add) == 0 && len(w.Remove) == 0 {
		return nil
	}
	slices.SortFunc(w.Add, compareSequences)
	slices.SortFunc(w.Remove, compareSequences)
	return &w
}

func (c *change) hasChanged(lane int64) bool { return c.lanes[lane] != nil && c.lanes[lane].isChanged }

// chooseDue returns the summary's new Due. Before that time, fetches do not look at the rows.
func (c *change) chooseDue(hasWrite bool) int64 {
	if c.isSorting() { // the group's ordering has changed, and fetches sort the lanes again, a page each. They must keep coming
		return dueAtOnce
	}
	due := c.findEarliestStoredTurn()
	for _, l := range c.lanes {
		if l.isChanged && len(l.rows) > 0 {
			due = min(due, l.findTurn(c.now))
		}
	}
	// If no row has changed, a new time would cost a write of the ledger. That pays only if it stops fetches from looking in vain.
	savesReads := c.summary.Due <= c.now && due > c.now
	if hasWrite || savesReads {
		return due
	}
	return c.summary.Due
}

// findEarliestStoredTurn returns a time before which no unchanged lane has its turn.
func (c *change) findEarliestStoredTurn() int64 {
	const never = math.MaxInt64
	if !c.hasRows() {
		return never
	}
	if c.nextHeads == nil { // the operation has not read the heads whose turn is next, so nothing new is known
		return c.summary.Due
	}
	heads := c.nextHeads.rows // sorted by turn
	for _, head := range heads {
		if !c.hasChanged(head.Lane) {
			return head.Turn
		}
	}
	if c.nextHeads.areAll() {
		return never
	}
	return heads[len(heads)-1].Turn // the unread heads have no earlier turn
}

// findFloor returns the lowest sequence that is in a row after the write. It needs a read only if the write removes the
// lowest row, and adds none in its place.
func (c *change) findFloor(ctx context.Context, w *Write) (int64, error) {
	lowestAdded := int64(math.MaxInt64)
	if len(w.Add) > 0 {
		lowestAdded = w.Add[0].From
	}
	remaining := c.summary
	addCounts(&remaining, w.Remove, -1)
	oldFloor := c.summary.Floor
	removesLowestRow := len(w.Remove) > 0 && w.Remove[0].From == oldFloor
	switch {
	case remaining.Count == 0:
		return lowestAdded, nil
	case !removesLowestRow:
		return min(lowestAdded, oldFloor), nil
	case lowestAdded <= w.Remove[0].To+1: // all rows that stay begin after the removed one
		return lowestAdded, nil
	}
	rows, err := c.source.Rows(ctx, c.summary.Set, oldFloor, len(w.Remove)+1) // one more than are removed, so at least one stays
	if err != nil {
		return 0, err
	}
	for _, r := range rows {
		_, isRemoved := slices.BinarySearchFunc(w.Remove, r, compareSequences)
		if !isRemoved {
			return min(lowestAdded, r.From), nil
		}
	}
	return min(lowestAdded, oldFloor), nil // another process has changed the rows and the ledger, so the store will refuse this write
}

// addCounts adds the events of the rows to the summary if sign is 1, and subtracts them if it is -1.
func addCounts(summary *ledger.Rows, rows []Row, sign int64) {
	for i := range rows {
		r := &rows[i]
		summary.Count += sign * r.len()
		if r.Attempt > 0 {
			summary.Failed += sign * r.len()
		} else if r.Due != dueAtOnce { // released with a delay, but without a failure
			summary.PutOff += sign * r.len()
		}
	}
}

// randomID returns a positive number.
func randomID() int64 { return 1 + rand.Int64N(math.MaxInt64) }
