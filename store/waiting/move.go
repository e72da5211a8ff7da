package waiting

import (
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file loads and parks events. Only the ledger can lease or change them. For example, a fetch loads 101..105 of
// the row 101..900, leases 101..103, and parks 104..105 again.
//
// All this happens in memory, on the state in change.go. Its method commit then computes the write for each changed lane.
//
// An unfinished event must be in the ledger or in one row, never in both or in neither. So each function here changes both sides.
// TestWaitingRowsAgreeWithAModel in package delivery checks that.

// firstRank sorts before all times. Rows with the same rank are sorted by sequence.
const firstRank = 0

// findRank returns the sort key of a row in its lane.
func (c *change) findRank(r *Row) int64 {
	if c.isOrdered(r.Lane) || r.Due == dueAtOnce {
		return firstRank
	}
	return r.Due
}

// isOrdered reports whether the events of a lane must stay in the order of their sequences.
func (c *change) isOrdered(lane int64) bool { return c.summary.InOrder && lane != laneWithoutKey }

// loadedRows has the rows whose events a change has moved into the ledger, ascending.
type loadedRows []Row

func (l *loadedRows) add(rows []Row) {
	*l = append(*l, rows...)
	slices.SortFunc(*l, compareSequences)
}

// load moves events into the ledger that the caller has taken out of their lanes.
func (c *change) load(rows []Row) {
	c.loaded.add(rows)
	runs := make([]ledger.Run, len(rows))
	for i, r := range slices.SortedFunc(slices.Values(rows), compareSequences) {
		runs[i] = r.Run()
	}
	c.ledger.Load(runs)
}

// loadStored loads whole rows that the caller has just read from the store. They may come from anywhere in their lanes.
func (c *change) loadStored(rows []Row) {
	isTaken := make(map[int64]bool, len(rows)) // by the field To, which identifies a row
	lanes := make(map[*lane]bool)
	for _, r := range rows {
		l := c.meetLane(r.Lane)
		c.addStored(l, r) // so that commit removes it from the store
		isTaken[r.To] = true
		lanes[l] = true
	}
	for l := range lanes {
		l.takeRows(isTaken)
	}
	c.load(rows)
}

// parkRows moves events from the ledger into their lanes. The rows are ascending, and have their ranks.
func (c *change) parkRows(rows []Row) {
	for _, r := range rows {
		c.meetLane(r.Lane).park(r)
	}
	c.ledger.Finish(rangesOf(rows)) // only takes them out of the ledger: they stay unfinished, because commit counts them in its summary
}

// parkLoaded parks the loaded events that still wait, with the state that they have in the ledger now. They keep their place in the
// lane, unless their due time has changed.
func (c *change) parkLoaded() {
	var rows []Row
	for i, run := range parkableIn(c.ledger, rangesOf(c.loaded)) { // run is a part of c.loaded[i], as the ledger has it now
		r := c.loaded[i]
		r.From = run.From
		r.To = run.To
		r.Attempt = run.Attempt
		r.Reason = run.Reason
		if r.Due != run.At {
			r.Due = run.At
			r.Rank = c.findRank(&r)
		}
		rows = append(rows, r)
	}
	c.parkRows(rows)
}
