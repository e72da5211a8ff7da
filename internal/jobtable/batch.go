package jobtable

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// The last job of a batch is a row without an event, and the members name it in their column batch_id. They share
// nothing else, so none of them waits for another's lock. Any worker can see from their statuses that the batch has
// finished, and the swap in ReleaseWaiting lets only one of them publish the event.

// ListReady returns those of the jobs that are waiting although the rows of all their members have finished, with their
// arguments.
//
// The search for an unfinished member walks the old index entries of all finished ones, which a long snapshot keeps the
// database from removing. We therefore remember the member that we have found, and search again only when it has finished.
func (t *Table) ListReady(ctx context.Context, ids []string) (ready []*Row, err error) {
	remembered := t.awaited.find(ids)
	members, err := t.Find(ctx, State, remembered...)
	if err != nil {
		return nil, err
	}
	var uncertain, readyIDs []string
	for i, id := range ids {
		member := members[remembered[i]]
		if member == nil || member.IsFinished() {
			uncertain = append(uncertain, id)
		}
	}
	for some := range slices.Chunk(uncertain, ListSize) {
		var found []awaitedMember
		scan := func(rows Rows, m *awaitedMember) error { return rows.Scan(&m.batchID, &m.id) }
		if err := t.run(ctx, t.pool, Reading, readInto(t.newStatement("list_awaited", appendList(nil, some)...), &found, scan)); err != nil {
			return nil, err
		}
		for _, member := range found {
			t.awaited.add(member)
			if member.id == "" {
				readyIDs = append(readyIDs, member.batchID)
			}
		}
	}
	rows, err := t.Find(ctx, WithArgs, readyIDs...)
	return slices.DeleteFunc(slices.Collect(maps.Values(rows)), func(r *Row) bool { return r.Status != Waiting }), err
}

// awaitedMembers remembers an unfinished member of each open batch. It is safe for concurrent use.
type awaitedMembers struct {
	mu      sync.Mutex
	byBatch map[string]*awaitedMember
}

type awaitedMember struct {
	batchID, id string
	usedAt      time.Time
}

func (a *awaitedMembers) add(member awaitedMember) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byBatch == nil {
		a.byBatch = make(map[string]*awaitedMember)
	}
	member.usedAt = time.Now()
	a.byBatch[member.batchID] = &member
}

// find returns a member's ID or "" for each batch, and forgets the batches that nobody asks about any more.
func (a *awaitedMembers) find(batchIDs []string) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	ids := make([]string, len(batchIDs))
	for i, batchID := range batchIDs {
		if member := a.byBatch[batchID]; member != nil {
			member.usedAt = now
			ids[i] = member.id
		}
	}
	maps.DeleteFunc(a.byBatch, func(_ string, m *awaitedMember) bool { return now.Sub(m.usedAt) > time.Minute })
	return ids
}

// CountMembers returns the number of a last job's members for each status, all as of the same moment.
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

// ListFailed returns a last job's failed members by the ID of their stream, the latest failure first. The rows only say
// where their events are.
func (t *Table) ListFailed(ctx context.Context, id string) (map[string][]*Row, error) {
	var failed []*Row
	scan := func(rows Rows, r **Row) error {
		row := new(Row)
		*r = row
		return rows.Scan(&row.StreamID, &row.Stream, &row.Group, &row.Partition, &row.Sequence)
	}
	err := t.run(ctx, t.pool, Reading, readInto(t.newStatement("list_failed", id), &failed, scan))
	byStream := make(map[string][]*Row)
	for _, r := range failed {
		byStream[r.StreamID] = append(byStream[r.StreamID], r)
	}
	return byStream, err
}

// SaveMetadata stores a last job's new counts, unless its row has changed.
func (t *Table) SaveMetadata(ctx context.Context, r *Row, metadata map[string]string) error {
	return t.pool.RunLocking(ctx, func(ctx context.Context, tx Tx) error {
		_, err := t.exec(ctx, tx, "save_metadata", r.ID, r.revision, Private(encodeMetadata(metadata)))
		return err
	})
}

// ReleaseWaiting makes a waiting job queued, unless its row has changed. If it returns true, append the job's event with
// the same metadata and time in tx.
func (t *Table) ReleaseWaiting(ctx context.Context, tx Tx, r *Row, metadata map[string]string, now time.Time) (bool, error) {
	changed, err := t.exec(ctx, tx, "release_waiting", r.ID, r.revision, Private(encodeMetadata(metadata)), now.UnixMicro())
	return changed > 0, err
}

// DropAwaited is a [Choose] that leaves out the members whose last job has yet to count them, or is likely to be retried.
func (t *Table) DropAwaited(ctx context.Context, rows []*Row) ([]*Row, error) {
	var ids []string
	for _, r := range rows {
		ids = append(ids, r.BatchID)
	}
	slices.Sort(ids)
	lastJobs, err := t.Find(ctx, State, slices.Compact(ids)...)
	isAwaited := func(r *Row) bool {
		last := lastJobs[r.BatchID]
		return last != nil && r.IsMember() && (last.IsUnpublished() || !last.IsFinished() || last.Status == Failed)
	}
	return slices.DeleteFunc(rows, isAwaited), err
}
