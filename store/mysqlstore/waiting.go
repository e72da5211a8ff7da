package mysqlstore

import (
	"context"
	"database/sql"
	"slices"

	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/waiting"
)

// When a ledger (a group's progress in one partition) has too many waiting events, they overflow into rows that package
// waiting manages. This file stores those rows, which change in the same transaction as their ledger.

// Waiting implements [delivery.WaitingReader].
func (s eventSource) Waiting(int) waiting.Source { return waitingRows{s.session} }

// waitingRows implements [waiting.Source] and [waiting.Sets].
type waitingRows struct{ session *session }

func scanWaiting(rows *sql.Rows, r *waiting.Row) error {
	return rows.Scan(&r.From, &r.To, &r.Lane, &r.Rank, &r.Turn, &r.Due, &r.Attempt, &r.Reason)
}

// Rows implements [waiting.Source].
func (w waitingRows) Rows(ctx context.Context, set, from int64, limit int) ([]waiting.Row, error) {
	return queryRows(ctx, w.session, scanWaiting, "waiting-rows", set, from, limit)
}

// Heads implements [waiting.Source].
func (w waitingRows) Heads(ctx context.Context, set, from int64, limit int) ([]waiting.Row, error) {
	return queryRows(ctx, w.session, scanWaiting, "waiting-heads", set, from, limit)
}

// Lanes implements [waiting.Source].
func (w waitingRows) Lanes(ctx context.Context, set int64, lanes []int64, limit int) ([]waiting.Row, error) {
	return w.LanesFrom(ctx, set, lanes, 0, limit)
}

// LanesFrom is like Lanes, but skips the rows below the given rank.
func (w waitingRows) LanesFrom(ctx context.Context, set int64, lanes []int64, rank int64, limit int) ([]waiting.Row, error) {
	return waiting.ScanLanes(lanes, limit, func(lanes []int64, limit int) ([]waiting.Row, error) {
		return queryRows(ctx, w.session, scanWaiting, "waiting-lanes", set, commaList(lanes), rank, limit)
	}, func(lanes []int64, limit int) ([]waiting.Row, error) {
		each := make([]clause, len(lanes))
		for i, lane := range lanes {
			each[i] = newClause("($1)", w.session.store.newStatement("waiting-lanes", set, lane, rank, limit))
		}
		return queryRows(ctx, w.session, scanWaiting, "waiting-union", joinList(" UNION ALL ", each))
	})
}

func (g *group) listWaitingChanges(m *mysqlStore, changes []*delivery.Change) (steps []step) {
	var added []clause
	longest := 0
	for _, c := range changes {
		w := c.Waiting
		if w == nil {
			continue
		}
		for some := range slices.Chunk(w.Remove, maxListed) {
			lasts := make([]int64, len(some))
			for i := range some {
				lasts[i] = some[i].To
			}
			steps = append(steps, step{statement: m.newStatement("remove-waiting", w.Set, commaList(lasts))})
		}
		for _, r := range w.Add {
			added = append(added, newRow(w.Set, g.id, c.Partition, r.From, r.To, r.Lane, r.Rank, r.Turn, r.Due, r.Attempt, r.Reason))
			longest = max(longest, len(r.Reason))
		}
	}
	return append(steps, m.listRowInserts("add-waiting", added, longest)...)
}

// Seek implements [rheo.Store].
func (m *mysqlStore) Seek(ctx context.Context, stream, group string, after []int64) error {
	err := m.Engine.Seek(ctx, stream, group, after)
	if err == nil {
		_ = m.orphans.RemoveAll(ctx, waitingRows{m.pool}) // best effort; a later seek, deletion or Trim resumes
	}
	return err
}

// NextSet implements [waiting.Sets].
func (w waitingRows) NextSet(ctx context.Context, after int64) (set int64, encoded []byte, err error) {
	_, err = queryRows(ctx, w.session, func(rows *sql.Rows, _ *struct{}) error { return rows.Scan(&set, &encoded) }, "next-waiting-set", after)
	return set, encoded, err
}

// RemoveRows implements [waiting.Sets]. It uses READ COMMITTED to avoid locking the gap before the next set.
func (w waitingRows) RemoveRows(ctx context.Context, set, from, to int64) error {
	return w.session.store.runTransaction(ctx, readCommitted, func(q *session) error {
		_, err := q.exec(ctx, "remove-waiting-set", set, from, to)
		return err
	})
}
