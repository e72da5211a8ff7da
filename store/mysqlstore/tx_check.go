package mysqlstore

import (
	"context"
	"database/sql"
	"errors"
	"runtime"
	"sync"
	"weak"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// After a deadlock, the server has rolled back the user's transaction, and commits each later statement on its own. If
// the user has ignored the error, we must not write. MySQL needs two round trips to detect that state (checkOpen).
// MariaDB needs none, because these statements test @@in_transaction: find-stream-in-tx, lock-ledgers, acknowledge-one
// and acknowledge-many.

// checkOpen fails on MySQL if the user's transaction has ended. Each method of txStore that writes calls it first.
func (t *txStore) checkOpen(ctx context.Context) error {
	if err := t.beginCall(ctx); err != nil {
		return err
	}
	server, err := t.findServer(ctx, t.tx.conn)
	if err != nil || server.isMariaDB || !t.tx.isUsersTx {
		return err
	}
	return explainCheckError(ctx, storeparts.CheckMySQLTx(ctx, t.execUnchanged))
}

// RunHandlerWork lets [rheo.NewTransactor] pass us a handler's own statements, which run in work. The transaction has
// just begun on pool.
func (t *txStore) RunHandlerWork(ctx context.Context, pool *sql.DB, work func() error) error {
	autocommits, err := t.hasAutocommit(ctx, pool)
	if err != nil {
		return err
	}
	if autocommits { // the acknowledgement will detect a rollback
		return explainLostTx(work())
	}
	check, err := storeparts.MarkMySQLTx(ctx, t.execUnchanged)
	if err != nil {
		return explainCheckError(ctx, err)
	}
	if err := work(); err != nil {
		return explainLostTx(err)
	}
	return explainCheckError(ctx, check())
}

// autocommitByPool maps a weak pointer to a pool to its autocommit setting.
var autocommitByPool sync.Map

// hasAutocommit reads the setting once for each of the user's pools. The store refuses a pool of its own without it.
func (t *txStore) hasAutocommit(ctx context.Context, pool *sql.DB) (bool, error) {
	if pool == t.db {
		return true, nil
	}
	key := weak.Make(pool)
	if known, ok := autocommitByPool.Load(key); ok {
		return known.(bool), nil
	}
	values, err := queryRows(ctx, t.tx, scanNumber, "autocommit")
	if err != nil {
		return false, err
	}
	autocommits := values[0] == 1
	autocommitByPool.Store(key, autocommits)
	runtime.AddCleanup(pool, func(key weak.Pointer[sql.DB]) { autocommitByPool.Delete(key) }, key)
	return autocommits, nil
}

// execUnchanged is a [storeparts.ExecFunc].
func (t *txStore) execUnchanged(ctx context.Context, statement string) error {
	_, err := t.tx.conn.ExecContext(ctx, statement)
	return err
}

func explainCheckError(ctx context.Context, err error) error {
	if errors.Is(err, storeparts.ErrMySQLTxEnded) {
		return err
	}
	return explainLostTx(storeError(ctx, err, reading))
}
