package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/waiting"
)

// When a ledger (a group's encoded progress in one partition) has too many waiting events, they overflow into rows of
// the waiting table. Package waiting has the rules, and this file only runs its statements.
//
// Each row is a range of events, and all rows of one ledger form a set with a random ID. The rows of one key form a
// queue called a lane, ordered by Rank. A lane's first row is its head, whose Turn is the time from which a fetch may
// serve the lane.
//
// The rows must stay consistent with their ledger, so they change in the same transaction, and only if the ledger's
// compare-and-swap succeeded.

// Waiting implements [delivery.WaitingReader]. It ignores the partition, because each read names its set.
func (g *groupStorage) Waiting(int) waiting.Source { return waitingRows{g.pgStore, g.sendRead} }

// Waiting implements [delivery.WaitingReader]. It reads in the same transaction as e, if e has one.
func (e eventReader) Waiting(int) waiting.Source { return waitingRows{e.storage.pgStore, e.send} }

type waitingRows struct {
	store *pgStore
	send  sender
}

// Rows implements [waiting.Source].
func (w waitingRows) Rows(ctx context.Context, set, from int64, limit int) ([]waiting.Row, error) {
	return w.readRows(ctx, w.store.sql("ledger/waiting_rows"), set, from, limit)
}

// Heads implements [waiting.Source].
func (w waitingRows) Heads(ctx context.Context, set, from int64, limit int) ([]waiting.Row, error) {
	return w.readRows(ctx, w.store.sql("ledger/waiting_heads"), set, from, limit)
}

// Lanes implements [waiting.Source].
func (w waitingRows) Lanes(ctx context.Context, set int64, lanes []int64, limit int) ([]waiting.Row, error) {
	return w.LanesFrom(ctx, set, lanes, 0, limit)
}

// LanesFrom is like Lanes, but skips the rows below the given rank.
func (w waitingRows) LanesFrom(ctx context.Context, set int64, lanes []int64, rank int64, limit int) ([]waiting.Row, error) {
	return w.readRows(ctx, w.store.sql("ledger/waiting_lanes"), set, lanes, rank, limit)
}

func (w waitingRows) readRows(ctx context.Context, statement string, args ...any) (found []waiting.Row, err error) {
	err = w.send(ctx, func(batch *pgx.Batch) {
		batch.Queue(statement, args...).Query(func(rows pgx.Rows) (err error) {
			found, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (r waiting.Row, err error) {
				err = row.Scan(&r.From, &r.To, &r.Lane, &r.Rank, &r.Turn, &r.Due, &r.Attempt, &r.Reason)
				return r, err
			})
			return err
		})
	})
	return found, err
}

// queueWaiting updates a ledger's waiting rows. It must follow the ledger's write, and does nothing if that
// compare-and-swap failed.
func (p *pgStore) queueWaiting(batch *pgx.Batch, group int64, c *delivery.Change) {
	w := c.Waiting
	if w == nil {
		return
	}
	var removed, first, last, lanes, ranks, turns, dues []int64
	var attempts []int
	var reasons []string
	for _, r := range w.Remove {
		removed = append(removed, r.To) // rows are keyed by their last sequence
	}
	for _, r := range w.Add {
		first = append(first, r.From)
		last = append(last, r.To)
		lanes = append(lanes, r.Lane)
		ranks = append(ranks, r.Rank)
		turns = append(turns, r.Turn)
		dues = append(dues, r.Due)
		attempts = append(attempts, r.Attempt)
		reasons = append(reasons, r.Reason)
	}
	batch.Queue(p.sql("ledger/waiting_change"), group, c.Partition, c.NewVersion, w.Set, removed, first, last, lanes, ranks, turns, dues, attempts, reasons)
}

// seekLedgers is Seek for the [Ledgers] layout. It also removes the waiting rows of the ledgers that it replaces.
func (p *pgStore) seekLedgers(ctx context.Context, stream, group string, after []int64) error {
	err := p.ledgers.Seek(ctx, stream, group, after)
	if err == nil {
		_ = p.orphans.RemoveAll(ctx, waitingSets{p}) // the next seek, deletion or Trim continues the cleanup
	}
	return err
}

type waitingSets struct{ store *pgStore }

// NextSet implements [waiting.Sets].
func (w waitingSets) NextSet(ctx context.Context, after int64) (set int64, encoded []byte, err error) {
	err = w.store.sendRead(ctx, func(batch *pgx.Batch) {
		w.store.queueSettings(batch, txSettings{})
		batch.Queue(w.store.sql("ledger/waiting_next_set"), after).QueryRow(scanRow(new(bool), &set, &encoded))
	})
	return set, encoded, err
}

// Rows implements [waiting.Sets].
func (w waitingSets) Rows(ctx context.Context, set, from int64, limit int) ([]waiting.Row, error) {
	return waitingRows{w.store, w.store.sendRead}.Rows(ctx, set, from, limit)
}

// RemoveRows implements [waiting.Sets].
func (w waitingSets) RemoveRows(ctx context.Context, set, from, to int64) error {
	return w.store.pool.roundTrip(ctx, writing, func(batch *pgx.Batch) {
		w.store.queueSettings(batch, txSettings{commitsAsync: true})
		batch.Queue(w.store.sql("ledger/waiting_remove"), set, from, to)
	})
}
