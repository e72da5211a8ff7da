package pgstore

import (
	"context"
	"database/sql"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storekit"
)

// HandleSQLTx returns a handler that runs handle in a transaction, and acknowledges the event in it. So what handle changes in your
// database happens exactly once, although an event can be delivered twice. Like [rheo.HandleJSON], it decodes the payload first.
//
//	consumer := rheo.NewConsumer(billing, pgstore.HandleSQLTx(db, writeInvoice), nil)
//
// To publish events that depend on the same commit, pass SQLTx(tx) to [rheo.Stream.AppendTx]. If handle returns an error, or if another
// consumer has got the event meanwhile, everything rolls back. The error means the same as that of any [rheo.Handler].
//
// Do not commit or roll back in handle. For other libraries or a [rheo.BatchHandler], call [rheo.AckTx] yourself.
func HandleSQLTx[T any](db *sql.DB, handle func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, payload T) error) rheo.Handler {
	return storekit.HandleSQLTx(db, func(tx *sql.Tx) rheo.Tx { return SQLTx(tx) }, handle)
}

// HandlePgxTx is like [HandleSQLTx], for a transaction of pgx.
func HandlePgxTx[T any](pool *pgxpool.Pool, handle func(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, payload T) error) rheo.Handler {
	return rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, payload T) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			if err := handle(ctx, tx, d, payload); err != nil {
				return err
			}
			return rheo.AckTx(ctx, userTx{querier: pgxQuerier{tx}, ending: tx}, d)
		})
	})
}
