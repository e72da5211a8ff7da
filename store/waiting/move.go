package waiting

import (
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// This file moves events between the rows and the ledger, since only the ledger can lease or change them. For example,
// a fetch loads 101..105 from the row 101..900, leases 101..103, and parks 104..105 in their key's queue (lane) again.
// Everything happens in memory until commit calculates the write.
//
// An unfinished event must always be either in the ledger or in exactly one row, so every function here updates both
// sides. TestWaitingRowsAgreeWithAModel in package delivery checks this.

// firstRank sorts before all times. Rows with the same rank are sorted by sequence.
const firstRank = 0

// findRank returns a row's sort key within its lane.
func (c *change) findRank(r *Row) int64 {
	if c.isOrdered(r.Lane) || r.Due == dueAtOnce {
		return firstRank
	}
	return r.Due
}

// isOrdered reports whether a lane's events must stay in sequence order.
func (c *change) isOrdered(lane int64) bool { return c.summary.InOrder && lane != laneWithoutKey }

// loadedRows lists the rows whose events a change has moved into the ledger, in ascending order.
type loadedRows []Row

func (l *loadedRows) add(rows []Row) {
	*l = append(*l, rows...)
	slices.SortFunc(*l, compareSequences)
}

// load moves the rows' events into the ledger. The caller has already removed the rows from their lanes.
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
	isTaken := make(map[int64]bool, len(rows)) // by Row.To
	lanes := make(map[*lane]bool)
	for _, r := range rows {
		l := c.trackLane(r.Lane)
		c.addStored(l, r) // so that commit removes the row from the store
		isTaken[r.To] = true
		lanes[l] = true
	}
	for l := range lanes {
		l.takeRows(isTaken)
	}
	c.load(rows)
}

// parkRows moves events from the ledger into their lanes. The rows must be ascending and have Rank set.
func (c *change) parkRows(rows []Row) {
	for _, r := range rows {
		c.trackLane(r.Lane).park(r)
	}
	c.ledger.Finish(rangesOf(rows)) // despite the name, this only removes the events from the ledger's runs
}

// parkLoaded parks the loaded events that are still waiting, with their current state from the ledger. They keep their
// position in the lane unless their due time has changed.
func (c *change) parkLoaded() {
	var rows []Row
	for i, run := range parkableIn(c.ledger, rangesOf(c.loaded)) { // run is a part of c.loaded[i]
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
