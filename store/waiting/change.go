package waiting

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// The type change is the unit of work of each operation on rows:
//
//  1. Read the few rows that matter, and load their events into the ledger.
//  2. Let the ledger do the work, such as a claim or a repair.
//  3. Park what still waits (move.go has load and park). Then commit compares the lanes with the rows that were read, and returns the difference.
//
// This file has its state, and reads lanes from the front. Nothing here writes to the store.
//
// Each stored row that enters a lane must pass through addStored. Otherwise commit would not know that the store has
// it, and would keep or add it a second time. TestWaitingRowsAgreeWithAModel in package delivery checks the rows after
// each step.

// pageRows is the limit of one read of rows in the order of their sequences. It bounds the size of a reply, and how long a ledger stays locked.
const pageRows = 1000

// change has the few rows that an operation has read, and changes them in memory.
type change struct {
	ledger *ledger.Ledger
	source Source
	now    int64 // Unix microseconds
	// summary is the ledger's summary of the rows. Its counts and its Floor (the lowest sequence) describe the stored rows: commit adds
	// the change to a copy. Its Set is the ID under which the store keeps this ledger's rows.
	summary ledger.Rows

	stored map[int64]Row   // the rows that were read, as the store has them, by their last sequence (Row.To)
	lanes  map[int64]*lane // the lanes that the change has met (looked up with meetLane), as they are now
	loaded loadedRows
	// nextHeads has the stored heads whose turn is next. It is nil unless a fetch has read them.
	nextHeads *heads
}

func newChange(l *ledger.Ledger, source Source, now int64) *change {
	return &change{ledger: l, source: source, now: now, summary: l.Rows(), stored: make(map[int64]Row), lanes: make(map[int64]*lane)}
}

// newChangeWithoutClock begins a change that leases nothing, at the time 0. So a lane that it makes due is served
// first.
func newChangeWithoutClock(l *ledger.Ledger, source Source) *change { return newChange(l, source, 0) }

// hasRows reports whether the store had rows when the change began.
func (c *change) hasRows() bool { return c.summary.Count > 0 }

// readNextHeads gets at least the wanted number of stored heads, or all, from the cache or the store.
func (c *change) readNextHeads(ctx context.Context, cache *Memory, wanted int) (err error) {
	c.nextHeads, err = cache.readHeads(ctx, c.source, c.summary, wanted, c.now)
	return err
}

// knowsAllLanes reports whether nextHeads has the head of each stored lane.
func (c *change) knowsAllLanes() bool { return c.nextHeads != nil && c.nextHeads.areAll() }

// isKnownEmpty reports whether nextHeads shows that a lane has no rows. It is false for a lane in c.lanes, which may have changed since.
func (c *change) isKnownEmpty(id int64) bool {
	if !c.knowsAllLanes() || c.lanes[id] != nil {
		return false
	}
	_, hasHead := c.nextHeads.byLane[id]
	return !hasHead
}

// meetLane returns a lane, and adds it to c.lanes if it is not there. It never reads, but uses what nextHeads says of the lane.
// A lane's readDepth is how many of its first rows were asked for.
func (c *change) meetLane(id int64) *lane {
	l := c.lanes[id]
	if l == nil {
		l = &lane{isComplete: !c.hasRows()}
		c.lanes[id] = l
	}
	if l.readDepth > 0 || c.nextHeads == nil {
		return l
	}
	head, hasHead := c.nextHeads.byLane[id]
	if hasHead {
		c.addStored(l, head)
		l.advanceRead(head)
		l.endRead(1, 1)
	} else if c.nextHeads.areAll() {
		l.noteNothingStored()
	}
	return l
}

// addStored adds a row that was read to its lane. A row that was read before is ignored, because the change may have taken it out since.
func (c *change) addStored(l *lane, r Row) {
	if _, ok := c.stored[r.To]; ok {
		return
	}
	c.stored[r.To] = r
	l.addStored(r)
}

// readLanes reads further into lanes that the change has met. A Source reads a lane only from its front, so this asks for the rows that were
// read before, plus the number in more.
func (c *change) readLanes(ctx context.Context, ids []int64, more int) error {
	if len(ids) == 0 {
		return nil
	}
	slices.Sort(ids)
	depth := 0
	for _, id := range ids {
		depth = max(depth, c.lanes[id].readDepth+more)
	}
	rows, err := c.source.Lanes(ctx, c.summary.Set, ids, depth)
	if err != nil {
		return err
	}
	slices.SortFunc(rows, compareInLane) // advanceRead needs this order
	counts := make(map[int64]int, len(ids))
	for _, r := range rows {
		l := c.lanes[r.Lane]
		c.addStored(l, r)
		l.advanceRead(r)
		counts[r.Lane]++
	}
	for _, id := range ids {
		c.lanes[id].endRead(depth, counts[id])
	}
	return nil
}

// readUnknownHeads sorts each lane that the change has met, and reads until it knows the head of each. That may take several reads, because
// the change may have taken many rows out of a lane.
func (c *change) readUnknownHeads(ctx context.Context) error {
	const growth = 8 // of each read over the one before; TestRepairOfALongLaneTakesFewReads needs it
	for more := 1; ; more *= growth {
		var unknown []int64
		for id := range c.lanes {
			l := c.meetLane(id) // nextHeads may have been read since the lane was met
			l.sortRows()
			if !l.knowsHead() {
				unknown = append(unknown, id)
			}
		}
		if len(unknown) == 0 {
			return nil
		}
		if err := c.readLanes(ctx, unknown, more); err != nil {
			return err
		}
	}
}

// setOrderPerKey begins to sort the rows again, if the group's ordering is not the one by which they are sorted. The summary's InOrder means
// order per key.
func (c *change) setOrderPerKey(hasOrderPerKey bool) {
	if c.summary.InOrder == hasOrderPerKey {
		return
	}
	c.summary.InOrder = hasOrderPerKey
	if c.hasRows() {
		c.summary.Unranked = c.summary.Floor // the lowest sequence in a row
	}
}

// allSorted is the summary's Unranked if no row needs sorting. Otherwise that is the sequence at which sorting goes on.
const allSorted = 0

func (c *change) isSorting() bool { return c.summary.Unranked != allSorted }

// noteSorted moves the sorting past a page of rows. A page that is not full is the last.
func (c *change) noteSorted(page []Row) {
	c.summary.Due = dueAtOnce // a lane may have another first row now, so the next fetch must look at the lanes
	c.summary.Unranked = allSorted
	if len(page) == pageRows {
		c.summary.Unranked = page[pageRows-1].To + 1
	}
}
