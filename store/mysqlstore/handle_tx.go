package mysqlstore

import (
	"context"
	"database/sql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/storekit"
)

// HandleSQLTx returns a handler that runs handle in a transaction and acknowledges the event in the same
// transaction, so that its writes take effect exactly once even if the event is redelivered. Like
// [rheo.HandleJSON], it decodes the payload first.
//
//	consumer := rheo.NewConsumer(billing, mysqlstore.HandleSQLTx(db, writeInvoice), nil)
//
// To publish events in the same commit, pass SQLTx(tx) to [rheo.Stream.AppendTx]. Everything rolls back if handle
// returns an error or another consumer has taken over the event. The error is treated like that of any
// [rheo.Handler].
//
// Handlers that share a pool always leave one of its connections free, and Rheo logs a message if they have to wait
// for connections.
//
// Do not commit or roll back in handle.
//
// Deprecated: Use [rheo.InTx], which does the same for any SQL library and lets the compiler check the payload of a
// [rheo.Type]. The direct replacement is rheo.HandleJSON(rheo.InTx(rheo.NewTransactor(db, db.BeginTx, nil), handle)).
func HandleSQLTx[T any](db *sql.DB, handle func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, payload T) error) rheo.Handler {
	return rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, payload T) error {
		return storekit.RunHandlerTx(ctx, db, d, func(tx *sql.Tx) error {
			work := func() error { return handle(ctx, tx, d, payload) }
			if err := runHandlerWork(ctx, db, tx, d, work); err != nil {
				return err
			}
			var last lastWrite
			if err := rheo.AckTx(ctx, sqlTx{tx: tx, last: &last}, d); err != nil {
				return err
			}
			return last.writeLedger(ctx, db)
		})
	})
}

// runHandlerWork calls work through the delivery's store, as a [rheo.Transactor] does.
func runHandlerWork(ctx context.Context, db *sql.DB, tx *sql.Tx, d *rheo.Delivery, work func() error) error {
	s, err := storeparts.StoreOf(d)
	if err == nil {
		s, err = SQLTx(tx).Bind(s)
	}
	if err != nil { // AckTx will report it, unless the handler has an error of its own
		return work()
	}
	return s.(*txStore).RunHandlerWork(ctx, db, work)
}

// lastWrite delays the write of a locked ledger (the group's progress) so that it can be sent with the commit, which
// makes other writers wait for one round trip instead of two. It is sent only once AckTx has succeeded, because a
// refused acknowledgement must not commit anything.
type lastWrite struct {
	group *group
	tx    *session
	write *delivery.Write
}

// writeLedger writes the ledger. It commits in the same round trip only if db is the store's own pool and is known to
// accept several statements at once.
func (l *lastWrite) writeLedger(ctx context.Context, db *sql.DB) error {
	if l.write == nil {
		return nil
	}
	m := l.tx.store
	form := m.server.Load().scriptForm()
	if db != m.db || form == unknownForm {
		form = oneByOne
	}
	return l.group.writeLocked(ctx, l.tx, form, l.write)
}

// BindSQL implements [storeparts.SQLBinder].
func (m *mysqlStore) BindSQL(tx rheo.SQLExecutor) (rheo.Store, error) {
	return SQLTx(tx).Bind(&Store{mysql: m})
}
