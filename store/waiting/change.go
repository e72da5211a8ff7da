package waiting

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// A change is the unit of work for every operation on waiting rows:
//
//  1. Read the few relevant rows, and load their events into the ledger (move.go).
//  2. Let the ledger do the work, such as a claim or a repair.
//  3. Park the events that are still waiting, and call commit, which compares the result with the rows that were read
//     and returns the difference.
//
// This file holds a change's state, and reads lanes (per-key queues of rows) from the front. It never writes to the
// store.
//
// Add stored rows to a lane only through addStored. Otherwise commit wouldn't know that the store has them, and would
// fail to remove them or add them twice. TestWaitingRowsAgreeWithAModel in package delivery checks the rows after every
// step.

// pageRows is the page size for reading rows in sequence order. It limits the size of a reply and how long a ledger
// stays locked.
const pageRows = 1000

// A change holds the rows that an operation has read, and modifies them in memory.
type change struct {
	ledger *ledger.Ledger
	source Source
	now    int64 // Unix microseconds
	// summary is the ledger's summary of its rows. Its counts and Floor always describe the rows as they are stored,
	// without this change.
	summary ledger.Rows

	stored map[int64]Row   // the rows read so far, unmodified, by Row.To
	lanes  map[int64]*lane // the current state of each lane that trackLane has added
	loaded loadedRows
	// nextHeads holds the first rows of the lanes that will be served next. It is nil until a fetch reads them.
	nextHeads *heads
}

func newChange(l *ledger.Ledger, source Source, now int64) *change {
	return &change{ledger: l, source: source, now: now, summary: l.Rows(), stored: make(map[int64]Row), lanes: make(map[int64]*lane)}
}

// newChangeWithoutClock starts a change that leases nothing, such as a repair. Its time is 0, so any lane that it makes
// due is served first.
func newChangeWithoutClock(l *ledger.Ledger, source Source) *change { return newChange(l, source, 0) }

// hasRows reports whether the store had rows when the change started.
func (c *change) hasRows() bool { return c.summary.Count > 0 }

// readNextHeads sets nextHeads to at least the wanted number of lane heads, if there are that many.
func (c *change) readNextHeads(ctx context.Context, cache *Memory, wanted int) (err error) {
	c.nextHeads, err = cache.readHeads(ctx, c.source, c.summary, wanted, c.now)
	return err
}

// knowsAllLanes reports whether nextHeads covers every stored lane.
func (c *change) knowsAllLanes() bool { return c.nextHeads != nil && c.nextHeads.areAll() }

// isKnownEmpty reports whether nextHeads proves that a lane has no rows. It returns false for a lane in c.lanes,
// because this change may have added rows to it.
func (c *change) isKnownEmpty(id int64) bool {
	if !c.knowsAllLanes() || c.lanes[id] != nil {
		return false
	}
	_, hasHead := c.nextHeads.byLane[id]
	return !hasHead
}

// trackLane returns the change's working copy of a lane, creating it if necessary. It fills in the lane's first row
// from nextHeads if it can, but never reads from the store.
func (c *change) trackLane(id int64) *lane {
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

// addStored adds a row from the store to its lane. It ignores a row that was read earlier, because the change may have
// removed that row since.
func (c *change) addStored(l *lane, r Row) {
	if _, ok := c.stored[r.To]; ok {
		return
	}
	c.stored[r.To] = r
	l.addStored(r)
}

// readLanes reads the given number of additional rows from tracked lanes. A Source can read a lane only from the front,
// so the request includes the rows that were read before.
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

// readUnknownHeads sorts every tracked lane, and reads until it knows each lane's first row. That may take several
// reads if the change has removed many rows from a lane.
func (c *change) readUnknownHeads(ctx context.Context) error {
	const growth = 8 // each read is this much larger than the last; see TestRepairOfALongLaneTakesFewReads
	for more := 1; ; more *= growth {
		var unknown []int64
		for id := range c.lanes {
			l := c.trackLane(id) // fills in the first row if nextHeads has been read in the meantime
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

// setOrderPerKey records the group's ordering, and starts re-sorting the rows if it has changed.
func (c *change) setOrderPerKey(hasOrderPerKey bool) {
	if c.summary.InOrder == hasOrderPerKey {
		return
	}
	c.summary.InOrder = hasOrderPerKey
	if c.hasRows() {
		c.summary.Unranked = c.summary.Floor // start at the lowest row
	}
}

// allSorted is the value of summary.Unranked when no rows need re-sorting.
const allSorted = 0

func (c *change) isSorting() bool { return c.summary.Unranked != allSorted }

// noteSorted records that a page of rows has been re-sorted. A short page is the last.
func (c *change) noteSorted(page []Row) {
	c.summary.Due = dueAtOnce // a lane's first row may have changed, so the next fetch must check
	c.summary.Unranked = allSorted
	if len(page) == pageRows {
		c.summary.Unranked = page[pageRows-1].To + 1
	}
}
