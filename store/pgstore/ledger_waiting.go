package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file stores waiting rows. Package waiting has the rules, and this file only runs its statements. The rows of one
// ledger are a set with a random number, and one table has all sets.
//
// A row is a range of events. The rows of one key are a queue, called a lane, and are sorted by Rank. The first row of a lane is its head, and has
// the lane's Turn: the time from which a fetch may serve it.
//
// The rows must change together with their ledger. So they change in the same transaction, and only if the ledger then has the version that this
// write has given it: a compare-and-swap that has lost changes no rows.

// Waiting implements [delivery.WaitingReader]. It needs no partition, because each read names its set.
func (g *groupStorage) Waiting(int) waiting.Source { return waitingRows{g.pgStore, g.sendRead} }

// Waiting implements [delivery.WaitingReader]. Its reads use the reader's sender, which may be the transaction that has locked the ledger.
func (e eventReader) Waiting(int) waiting.Source { return waitingRows{e.storage.pgStore, e.send} }

// waitingRows implements [waiting.Source].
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

// LanesFrom is the optional method of [waiting.Source].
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

// queueWaiting queues the statement that changes the rows of a ledger. It must follow the write of the ledger, and does nothing if that swap has lost.
func (p *pgStore) queueWaiting(batch *pgx.Batch, group int64, c *delivery.Change) {
	w := c.Waiting
	if w == nil {
		return
	}
	var removed, first, last, lanes, ranks, turns, dues []int64
	var attempts []int
	var reasons []string
	for _, r := range w.Remove {
		removed = append(removed, r.To) // the key of a row in its set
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

// seekLedgers is Seek for a group with ledgers. A seek replaces the ledgers, so it then removes the orphans: the sets that no ledger names any more.
func (p *pgStore) seekLedgers(ctx context.Context, stream, group string, after []int64) error {
	err := p.ledgers.Seek(ctx, stream, group, after)
	if err == nil {
		_ = p.orphans.RemoveAll(ctx, waitingSets{p}) // the next seek, deletion or Trim continues
	}
	return err
}

// waitingSets implements [waiting.Sets].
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
