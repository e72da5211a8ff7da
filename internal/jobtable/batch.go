package jobtable

import (
	"context"
	"slices"
	"time"
)

// The last job of a batch is a row without an event, and the members name it in their column batch_id. They share
// nothing else, so none of them waits for another's lock. Any worker can see from their statuses that the batch has
// finished, and the swap in ReleaseWaiting lets only one of them publish the event.

// ListReady returns those of the jobs that are waiting although all their members have finished, with their arguments.
func (t *Table) ListReady(ctx context.Context, ids []string) (ready []*Row, err error) {
	for some := range slices.Chunk(ids, ListSize) {
		rows, err := t.readRows(ctx, t.pool, WithArgs, "list_ready", appendList(nil, some)...)
		if err != nil {
			return nil, err
		}
		ready = append(ready, rows...)
	}
	return ready, nil
}

// CountMembers returns the number of a waiting job's members for each status, all as of the same moment.
func (t *Table) CountMembers(ctx context.Context, id string) (map[string]int, error) {
	type count struct {
		status  string
		members int
	}
	var counts []count
	scan := func(rows Rows, c *count) error { return rows.Scan(&c.status, &c.members) }
	err := t.run(ctx, t.pool, Reading, readInto(t.newStatement("count_members", id), &counts, scan))
	byStatus := make(map[string]int)
	for _, c := range counts {
		byStatus[c.status] = c.members
	}
	return byStatus, err
}

// ReleaseWaiting makes a waiting job queued, unless its row has changed. If it returns true, append the job's event with
// the same metadata and time in tx.
func (t *Table) ReleaseWaiting(ctx context.Context, tx Tx, r *Row, metadata map[string]string, now time.Time) (bool, error) {
	changed, err := t.exec(ctx, tx, "release_waiting", r.ID, r.revision, Private(encodeMetadata(metadata)), now.UnixMicro())
	return changed > 0, err
}

// DropAwaited is a [Choose] that leaves out the members whose last job has yet to count them.
func (t *Table) DropAwaited(ctx context.Context, rows []*Row) ([]*Row, error) {
	var ids []string
	for _, r := range rows {
		ids = append(ids, r.BatchID)
	}
	slices.Sort(ids)
	lastJobs, err := t.Find(ctx, State, slices.Compact(ids)...)
	isAwaited := func(r *Row) bool {
		last := lastJobs[r.BatchID]
		return last != nil && last.IsUnpublished() && !r.IsUnpublished()
	}
	return slices.DeleteFunc(rows, isAwaited), err
}
