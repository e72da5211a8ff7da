package waiting

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// Every operation on waiting rows ends with commit, which compares the rows that were read (c.stored) with their
// modified versions (c.lanes) and returns the difference as a Write. If a fetch leased 101..105 from the row 101..900,
// for example, the write removes that row and adds 106..900. commit also updates the ledger's summary of the rows, and
// the caller stores both atomically.
//
// After every commit, TestWaitingRowsAgreeWithAModel in package delivery checks that:
//
//   - In each lane (one key's queue), only the first row, or head, has a turn, which says when the lane is next served.
//   - The summary's counts and Floor are exact.
//   - The summary's Due is no later than any turn. Being too early costs only a read.

// commit updates the ledger's summary of the rows and returns the changes for the store to write, or nil if no row
// changed. It stores nothing itself.
func (c *change) commit(ctx context.Context) (*Write, error) {
	if err := c.readUnknownHeads(ctx); err != nil { // a lane's turn must be stored on its new first row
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
		// These are the ledger's first rows. A new set ID keeps them apart from rows left over from before a seek.
		if !c.hasRows() {
			summary.Set = randomID()
		}
		w.Set = summary.Set
		summary.Stamp = randomID() // invalidates every process's cached rows
		addCounts(&summary, w.Remove, -1)
		addCounts(&summary, w.Add, 1)
	}
	c.ledger.SetRows(summary)
	return w, nil
}

// findWrite finalizes the rows of the changed lanes and compares them with the stored rows. Stores never update a row
// in place, so a changed row is removed and added again.
func (c *change) findWrite() *Write {
	var w Write
	isKept := make(map[int64]bool) // by Row.To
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

// chooseDue returns the summary's new Due, before which fetches ignore the rows.
func (c *change) chooseDue(hasWrite bool) int64 {
	if c.isSorting() { // keep fetches coming until they have re-sorted every page
		return dueAtOnce
	}
	due := c.findEarliestStoredTurn()
	for _, l := range c.lanes {
		if l.isChanged && len(l.rows) > 0 {
			due = min(due, l.findTurn(c.now))
		}
	}
	// If no row has changed, updating Due costs an extra ledger write, which pays off only if it stops fetches from
	// reading the rows in vain.
	savesReads := c.summary.Due <= c.now && due > c.now
	if hasWrite || savesReads {
		return due
	}
	return c.summary.Due
}

// findEarliestStoredTurn returns a lower bound on the turns of the lanes that haven't changed.
func (c *change) findEarliestStoredTurn() int64 {
	const never = math.MaxInt64
	if !c.hasRows() {
		return never
	}
	if c.nextHeads == nil { // we haven't read the next lanes, so the old bound still applies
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
	return heads[len(heads)-1].Turn // the heads that we haven't read come no earlier
}

// findFloor returns the lowest sequence that will be in any row after the write. It reads from the store only if the
// write removes the lowest row without replacing it.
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
	case lowestAdded <= w.Remove[0].To+1: // every remaining row starts after the removed row
		return lowestAdded, nil
	}
	rows, err := c.source.Rows(ctx, c.summary.Set, oldFloor, len(w.Remove)+1) // one extra, so that at least one remains
	if err != nil {
		return 0, err
	}
	for _, r := range rows {
		_, isRemoved := slices.BinarySearchFunc(w.Remove, r, compareSequences)
		if !isRemoved {
			return min(lowestAdded, r.From), nil
		}
	}
	// The rows don't match the ledger, so another process has changed both and the store will refuse this write.
	return min(lowestAdded, oldFloor), nil
}

// addCounts adds the rows' events to the summary's counts if sign is 1, and subtracts them if it is -1.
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

func randomID() int64 { return 1 + rand.Int64N(math.MaxInt64) }
