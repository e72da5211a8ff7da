package sqlitestore

import (
	"context"
	"encoding/json"

	"github.com/rheo-go/rheo/store/waiting"
)

// When many of a group's events are waiting, package waiting moves them out of the group's progress row (its ledger)
// into rows of their own. This file stores those rows in one table, and changes them in the same transaction as the
// ledger.

// Waiting implements [delivery.WaitingReader].
func (s eventSource) Waiting(int) waiting.Source { return waitingRows{s.session} }

// waitingRows implements [waiting.Source].
type waitingRows struct{ session *session }

// Rows implements [waiting.Source].
func (w waitingRows) Rows(ctx context.Context, set, from int64, limit int) ([]waiting.Row, error) {
	return w.readRows(ctx, "waiting-rows", set, from, limit)
}

// Heads implements [waiting.Source].
func (w waitingRows) Heads(ctx context.Context, set, from int64, limit int) ([]waiting.Row, error) {
	return w.readRows(ctx, "waiting-heads", set, from, limit)
}

// Lanes implements [waiting.Source].
func (w waitingRows) Lanes(ctx context.Context, set int64, lanes []int64, limit int) ([]waiting.Row, error) {
	return w.LanesFrom(ctx, set, lanes, 0, limit)
}

// LanesFrom is like Lanes, but starts each key's queue at the given rank.
func (w waitingRows) LanesFrom(ctx context.Context, set int64, lanes []int64, rank int64, limit int) ([]waiting.Row, error) {
	list, _ := json.Marshal(lanes) // can't fail for numbers
	return w.readRows(ctx, "waiting-lanes", string(list), set, rank, limit)
}

func (w waitingRows) readRows(ctx context.Context, statement string, args ...any) (rows []waiting.Row, err error) {
	var r waiting.Row
	err = w.session.queryRows(ctx, statement, []any{&r.From, &r.To, &r.Lane, &r.Rank, &r.Turn, &r.Due, &r.Attempt, &r.Reason}, func() error {
		rows = append(rows, r)
		return nil
	}, args...)
	return rows, err
}

func (t *transaction) writeWaiting(ctx context.Context, g *group, partition int, w *waiting.Write) error {
	if w == nil {
		return nil
	}
	for _, r := range w.Remove {
		if _, err := t.write(ctx, "remove-waiting", w.Set, r.To); err != nil {
			return err
		}
	}
	for _, r := range w.Add {
		if _, err := t.write(ctx, "add-waiting", w.Set, g.id, partition, r.From, r.To, r.Lane, r.Rank, r.Turn, r.Due, r.Attempt, r.Reason); err != nil {
			return err
		}
	}
	return nil
}

// Seek implements [rheo.Store].
func (s *sqliteStore) Seek(ctx context.Context, stream, group string, after []int64) error {
	err := s.Engine.Seek(ctx, stream, group, after)
	if err == nil {
		_ = s.orphans.RemoveAll(ctx, &removal{store: s}) // best effort; a later seek, deletion or Trim resumes
	}
	return err
}

// NextSet implements [waiting.Sets].
func (c *removal) NextSet(ctx context.Context, after int64) (set int64, encoded []byte, err error) {
	_, err = c.store.session.queryRow(ctx, "next-waiting-set", []any{&set, &encoded}, after)
	return set, encoded, err
}

// Rows implements [waiting.Sets].
func (c *removal) Rows(ctx context.Context, set, from int64, limit int) ([]waiting.Row, error) {
	return waitingRows{c.store.session}.Rows(ctx, set, from, limit)
}

// RemoveRows implements [waiting.Sets].
func (c *removal) RemoveRows(ctx context.Context, set, from, to int64) error {
	return c.runStep(ctx, func(ctx context.Context, tx *transaction) error {
		_, err := tx.write(ctx, "remove-waiting-set", set, from, to)
		return err
	})
}
