package storeparts

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// A handler that does its work and acknowledges the event in one transaction has exactly-once effects. This file
// implements that for all database/sql drivers.

// ErrRolledBack means that the database has rolled back a transaction that the caller is still using.
var ErrRolledBack = fmt.Errorf("%w: the database has rolled back your transaction after an earlier error, such as a timeout or a full disk, "+
	"or a statement such as COMMIT has ended it; roll back and begin again", rheo.ErrUnavailable)

// RunHandlerTx calls run in a transaction for a delivery's handler, and commits if run returns no error. Handlers that
// share a pool always leave one connection free, so that their leases can be renewed. If they have to wait for
// connections, the client logs the pool size that would have avoided it.
func RunHandlerTx(ctx context.Context, db *sql.DB, d *rheo.Delivery, run func(tx *sql.Tx) error) error {
	begin := func() (dbpool.OwnedTx[*sql.Tx], error) { return dbpool.Begin(ctx, db, nil) }
	return dbpool.RunHandlerTx(ctx, db, rheohook.Funcs.HandlerOf(d), begin, func(tx dbpool.OwnedTx[*sql.Tx]) error {
		return RefuseContinue(run(tx.Value))
	})
}

// RefuseContinue returns the result for a handler whose transaction was rolled back because of err. That is
// normally err itself, but [rheo.Continue] is turned into a rejection, because the next step would skip the work
// that was rolled back. For the same reason, [rheo.BatchErrors] becomes a single error for the whole batch.
func RefuseContinue(err error) error { return rheohook.Funcs.ResultAfterRollback(err) }

// CheckSQLTx returns [rheo.ErrInvalid] if tx is not a database/sql transaction, or is a wrapper that would rewrite
// the store's statements.
func CheckSQLTx(tx any) error {
	kind := fmt.Sprintf("%T", tx)
	if tx == nil || tx == any((*sql.Tx)(nil)) {
		return fmt.Errorf("%w: the transaction must not be nil", rheo.ErrInvalid)
	}
	if _, ok := tx.(interface{ Commit() error }); !ok {
		return fmt.Errorf("%w: a %s is not a transaction; pass what Begin has returned", rheo.ErrInvalid, kind)
	}
	if kind == "bun.Tx" {
		return fmt.Errorf("%w: a bun.Tx rewrites Rheo's statements; pass the *sql.Tx in it, which is tx.Tx", rheo.ErrInvalid)
	}
	return nil
}
