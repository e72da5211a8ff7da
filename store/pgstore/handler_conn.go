package pgstore

import (
	"context"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

// pgx never ends a transaction by itself, so a handler that hangs would keep its connection and its locks forever, and
// closing the pool would wait for it. A pgxpool.Tx can't be ended from another goroutine, so handlers get this type
// instead.

// abortableTx is a transaction that returns its connection to the pool when it ends, as a pgxpool.Tx does.
type abortableTx struct {
	pgx.Tx
	conn atomic.Pointer[pgxpool.Conn] // nil once it has been released or closed
}

func beginAbortable(ctx context.Context, pool *pgxpool.Pool, options pgx.TxOptions) (*abortableTx, error) {
	conn, err := pool.Acquire(ctx)
	if err != nil {
		return nil, err
	}
	inner, err := conn.BeginTx(ctx, options)
	if err != nil {
		conn.Release()
		return nil, err
	}
	tx := &abortableTx{Tx: inner}
	tx.conn.Store(conn)
	return tx, nil
}

// Commit implements [pgx.Tx].
func (t *abortableTx) Commit(ctx context.Context) error {
	defer t.releaseConn()
	return t.Tx.Commit(ctx)
}

// Rollback implements [pgx.Tx].
func (t *abortableTx) Rollback(ctx context.Context) error {
	defer t.releaseConn()
	return t.Tx.Rollback(ctx)
}

func (t *abortableTx) releaseConn() {
	conn := t.conn.Swap(nil)
	if conn != nil {
		conn.Release()
	}
}

// abort takes the connection out of the pool, and makes the server roll back. It closes only the socket, because the
// handler may still be using the rest of the connection, which isn't safe for concurrent use.
func (t *abortableTx) abort() {
	conn := t.conn.Swap(nil)
	if conn != nil {
		_ = conn.Hijack().PgConn().Conn().Close() // the connection may already be lost
	}
}
