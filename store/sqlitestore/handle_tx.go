package sqlitestore

import (
	"context"
	"database/sql"

	"github.com/rheo-go/rheo"
)

// HandleSQLTx returns a handler that runs handle in a transaction and acknowledges the event in the same
// transaction, so that its writes take effect exactly once even if the event is redelivered. Like
// [rheo.HandleJSON], it decodes the payload first.
//
//	consumer := rheo.NewConsumer(billing, sqlitestore.HandleSQLTx(db, writeInvoice), nil)
//
// To publish events in the same commit, pass SQLTx(tx) to [rheo.Stream.AppendTx]. Everything rolls back if handle
// returns an error or another consumer has taken over the event. The error is treated like that of any
// [rheo.Handler].
//
// Handlers that share a pool run one at a time, and pause regularly during a backlog so that your application can
// write too.
//
// Do not commit or roll back in handle, and keep it short, because SQLite allows only one writer at a time; see
// [SQLTx].
//
// Deprecated: Use [rheo.InTx], which does the same for any SQL library and lets the compiler check the payload of a
// [rheo.Type]. The direct replacement is rheo.HandleJSON(rheo.InTx(rheo.NewTransactor(db, db.BeginTx, nil), handle)).
func HandleSQLTx[T any](db *sql.DB, handle func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, payload T) error) rheo.Handler {
	return rheo.HandleJSON(rheo.InTx(rheo.NewTransactor(db, db.BeginTx, nil), handle))
}

// BindSQL implements [storeparts.SQLBinder].
func (s *sqliteStore) BindSQL(tx rheo.SQLExecutor) (rheo.Store, error) {
	return SQLTx(tx).Bind(&Store{sqlite: s})
}

// SingleWriter implements [dbpool.SingleWriter].
func (*sqliteStore) SingleWriter() {}
