package jobs

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dbpool"
)

// SQLite has one writer, and workers that asked for its lock separately would sleep and retry until their busy timeouts
// ran out. All of the table's own writes therefore share transactions, which take turns in the pool's queue for the lock.

// writeFunc is a change to the table.
type writeFunc func(context.Context, session) error

// commitOnSQLite takes the changes only once it has the lock. If one of them fails, so do all.
func (db *database) commitOnSQLite(ctx context.Context, take func() []writeFunc) error {
	pool := db.pool.db
	return dbpool.RunRequest(ctx, pool, func(noteBegun func()) error {
		conn, err := pool.Conn(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }() // fails only if already closed
		ctx := context.WithoutCancel(ctx)
		tx, err := conn.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		noteBegun()
		return dbpool.RunAndCommit(dbpool.Own(ctx, pool, tx, tx), func(tx dbpool.OwnedTx[*sql.Tx]) error {
			s := session{db, &preparingQuerier{sqlQuerier{tx.Value}, tx.Value, make(map[string]*sql.Stmt)}}
			for _, change := range take() {
				if err := change(ctx, s); err != nil {
					return err
				}
			}
			return nil
		})
	})
}

// insertOnSQLite lets an insert share its commit too. A job that is refused has changed nothing, so it needn't fail the
// others.
func (q *queue) insertOnSQLite(ctx context.Context, event rheo.Event, delay time.Duration) (id string, isNew bool, err error) {
	txs := rheo.NewTransactor(q.db.pool.db, q.db.pool.db.BeginTx, nil)
	own := context.WithoutCancel(ctx) // has the caller's trace, but can't interrupt the shared transaction
	var insertErr error
	err = q.db.write(ctx, func(_ context.Context, s session) error {
		id, isNew, insertErr = q.insertIn(own, s, txs.Tx(s.querier.(*preparingQuerier).tx), event, delay)
		if errors.Is(insertErr, rheo.ErrInvalid) || errors.Is(insertErr, rheo.ErrNotFound) {
			return nil
		}
		return insertErr
	})
	return id, isNew, cmp.Or(err, insertErr)
}

// preparingQuerier prepares each statement once per transaction, because SQLite takes longer to parse an update than
// to run it. The end of the transaction closes the statements.
type preparingQuerier struct {
	sqlQuerier
	tx       *sql.Tx
	prepared map[string]*sql.Stmt
}

func (q *preparingQuerier) Exec(ctx context.Context, statement string, parameters []any) (int64, error) {
	if q.prepared[statement] == nil {
		prepared, err := q.tx.PrepareContext(ctx, statement)
		if err != nil {
			return 0, err
		}
		q.prepared[statement] = prepared
	}
	result, err := q.prepared[statement].ExecContext(ctx, parameters...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}
