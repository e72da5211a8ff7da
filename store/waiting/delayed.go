package waiting

import (
	"context"
	"slices"
)

// Without order per key, a lane (one key's queue of rows) has two parts: its backlog, which has no due time, followed
// by its delayed rows, such as retries, sorted by due time. That way a retry that isn't due blocks nothing. A fetch
// takes events from the front of both parts, so that a due retry doesn't wait for the whole backlog and endless retries
// don't starve the backlog.

// rankedSource is a [Source] that can skip a lane's backlog and read its delayed rows directly.
type rankedSource interface {
	LanesFrom(ctx context.Context, set int64, lanes []int64, rank int64, limit int) ([]Row, error)
}

// readDelayed reads up to limit delayed rows from each lane whose backlog is too long for an ordinary read to reach
// them.
func (c *change) readDelayed(ctx context.Context, lanes []dueLane, limit int) error {
	if c.summary.Failed+c.summary.PutOff == 0 {
		return nil
	}
	var ids []int64
	for _, d := range lanes {
		if !c.isOrdered(d.id) && c.lanes[d.id].tryBeginDelayedRead() {
			ids = append(ids, d.id)
		}
	}
	if len(ids) == 0 {
		return nil
	}
	slices.Sort(ids)
	rows, err := c.findDelayed(ctx, ids, limit)
	if err != nil {
		return err
	}
	for _, r := range rows {
		c.addStored(c.lanes[r.Lane], r)
	}
	for _, id := range ids {
		c.lanes[id].sortRows()
	}
	return nil
}

func (c *change) findDelayed(ctx context.Context, lanes []int64, limit int) ([]Row, error) {
	if source, ok := c.source.(rankedSource); ok {
		return source.LanesFrom(ctx, c.summary.Set, lanes, firstRank+1, limit)
	}
	// Without LanesFrom, search the rows with the lowest sequences, because a key's retries are usually older than its
	// backlog.
	rows, err := c.source.Rows(ctx, c.summary.Set, c.summary.Floor, pageRows)
	return slices.DeleteFunc(rows, func(r Row) bool { return r.Rank == firstRank || !slices.Contains(lanes, r.Lane) }), err
}
