package mysqlstore

import (
	"context"
	"errors"
	"math"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// Deleting a stream with a billion events in one transaction would take hours and block other calls. Instead, one short
// transaction deletes the rows that other calls rely on, and records the stream's ID as deleted. The remaining rows are
// then removed 2,000 at a time. If that cleanup is interrupted, any later deletion or Trim resumes it.

// DeleteStream implements [rheo.Store].
func (m *mysqlStore) DeleteStream(ctx context.Context, name string) error {
	s, err := m.readStream(ctx, name)
	if errors.Is(err, storeparts.ErrNoStream) {
		m.resumeDeletions(ctx)
	}
	if err != nil {
		return err
	}
	var ids []int64
	err = m.changeStream(ctx, s, func(q *session) error {
		groups, err := queryRows(ctx, q, scanGroup, "list-groups", s.id)
		if err != nil {
			return err
		}
		ids = []int64{s.id}
		for i := range groups {
			ids = append(ids, groups[i].id)
			if err := q.deleteGroup(ctx, groups[i].id); err != nil {
				return err
			}
		}
		return q.execEach(ctx, s.id, "delete-partitions", "delete-stream", "note-deleted")
	})
	if errors.Is(err, storeparts.ErrNoStream) {
		m.resumeDeletions(ctx)
	}
	if err != nil {
		return err
	}
	m.streams.Delete(name)
	// If this query fails, the next deletion will find the leftover scheduled events.
	earlier, _ := queryRows(ctx, m.pool, scanNumber, "scheduled-without-stream")
	return m.finishDeletion(ctx, append(ids, earlier...)...)
}

// DeleteGroup implements [rheo.Store].
func (m *mysqlStore) DeleteGroup(ctx context.Context, streamName, name string) error {
	s, err := m.readStream(ctx, streamName)
	if err != nil {
		return err
	}
	var row *groupRow
	err = m.changeStream(ctx, s, func(q *session) (err error) {
		if row, err = s.readGroupRow(ctx, q, name); err != nil {
			return err
		}
		return q.deleteGroup(ctx, row.id)
	})
	if errors.Is(err, storeparts.ErrNoGroup) {
		m.resumeDeletions(ctx)
	}
	if err != nil {
		return err
	}
	s.groups.Delete(name)
	return m.finishDeletion(ctx, row.id)
}

func (q *session) deleteGroup(ctx context.Context, id int64) error {
	if err := q.execEach(ctx, id, "delete-ledgers", "delete-letter-counts", "delete-group", "note-deleted"); err != nil {
		return err
	}
	return q.execEach(ctx, -id, "delete-lease-rows")
}

func (q *session) execEach(ctx context.Context, id int64, statements ...string) error {
	for _, statement := range statements {
		if _, err := q.exec(ctx, statement, id); err != nil {
			return err
		}
	}
	return nil
}

// stepsForOthers limits how many batches a call removes for deletions that other calls left unfinished.
const stepsForOthers = 20

func (m *mysqlStore) finishDeletion(ctx context.Context, ids ...int64) error {
	err := m.removeRows(ctx, ids, math.MaxInt)
	if err == nil {
		err = m.orphans.RemoveAll(ctx, waitingRows{m.pool})
	}
	if err != nil {
		return partlyDone("it is deleted, but some of its data is left; the next deletion or Trim removes it", err)
	}
	_ = m.removeDeleted(ctx, stepsForOthers) // best effort; a later call resumes
	return nil
}

// resumeDeletions runs when a deletion finds nothing to delete, because the caller may be repeating one that was
// interrupted.
func (m *mysqlStore) resumeDeletions(ctx context.Context) {
	_ = m.removeDeleted(ctx, math.MaxInt) // best effort; a later deletion or Trim resumes
	_ = m.orphans.RemoveAll(ctx, waitingRows{m.pool})
}

// removeDeleted cleans up after every deleted stream and group, in at most steps transactions.
func (m *mysqlStore) removeDeleted(ctx context.Context, steps int) error {
	ids, err := queryRows(ctx, m.pool, scanNumber, "list-deleted")
	if err != nil {
		return err
	}
	if err := m.removeRows(ctx, ids, steps); err != nil {
		return err
	}
	// A user's transaction can commit events after their stream has been deleted.
	arrivals, err := queryRows(ctx, m.pool, scanNumber, "staged-without-stream", storeparts.MaxMovedEvents)
	if err != nil || len(arrivals) == 0 {
		return err
	}
	return m.runTransaction(ctx, readCommitted, func(q *session) error { return q.removeStaged(ctx, arrivals) })
}

func (m *mysqlStore) removeRows(ctx context.Context, ids []int64, steps int) error {
	for ; len(ids) > 0 && steps > 0; steps-- {
		var isDone bool
		err := m.runTransaction(ctx, readCommitted, func(q *session) (err error) {
			isDone, err = q.removeSomeRows(ctx, ids[0])
			return err
		})
		if err != nil {
			return err
		}
		if isDone {
			ids = ids[1:]
		}
	}
	return nil
}

func (q *session) removeSomeRows(ctx context.Context, id int64) (isDone bool, err error) {
	const limit = 2000
	for _, statement := range []string{
		"remove-deleted-events", "remove-deleted-keys", "remove-deleted-kept", "remove-deleted-letters", "remove-deleted-scheduled",
		"remove-deleted-time-marks", "remove-deleted-limits", "remove-deleted-queues",
	} {
		if n, err := q.exec(ctx, statement, id, limit); err != nil || n == limit {
			return false, err
		}
	}
	return true, q.execEach(ctx, id, "forget-deleted")
}
