package pgstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// These handlers begin a transaction, run your function in it, and acknowledge the event in it. HandlePgxTx also saves
// a round trip: it sends the acknowledgement together with COMMIT. The commit fails if another consumer has got the event.

// HandleSQLTx returns a handler that runs handle in a transaction, and acknowledges the event in it. So what handle changes in your
// database happens exactly once, although an event can be delivered twice. Like [rheo.HandleJSON], it decodes the payload first.
//
//	consumer := rheo.NewConsumer(billing, pgstore.HandleSQLTx(db, writeInvoice), nil)
//
// To publish events that depend on the same commit, pass SQLTx(tx) to [rheo.Stream.AppendTx]. If handle returns an error, or if another
// consumer has got the event meanwhile, everything rolls back. The error means the same as that of any [rheo.Handler].
//
// All handlers on a pool together leave one of its connections free, and the log says if they wait for connections.
//
// Do not commit or roll back in handle. For other libraries or a [rheo.BatchHandler], call [rheo.AckTx] yourself.
func HandleSQLTx[T any](db *sql.DB, handle func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, payload T) error) rheo.Handler {
	return storekit.HandleSQLTx(db, func(tx *sql.Tx) rheo.Tx { return SQLTx(tx) }, handle)
}

// HandlePgxTx is like [HandleSQLTx], for a transaction of pgx.
func HandlePgxTx[T any](pool *pgxpool.Pool, handle func(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, payload T) error) rheo.Handler {
	return rheo.HandleJSON(func(ctx context.Context, d *rheo.Delivery, payload T) error {
		own, err := storeOf(d)
		if err != nil {
			return err
		}
		commit, err := own.commitStatements(ctx, d)
		if err != nil {
			return err
		}
		tx, release, err := beginHandlerTx(ctx, pool, d, pgx.TxOptions{CommitQuery: commit})
		if err != nil {
			return err
		}
		defer release()
		defer func() { _ = tx.Rollback(ctx) }() // does nothing after the commit
		if err := handle(ctx, tx, d, payload); err != nil {
			return storekit.RefuseContinue(err)
		}
		end := &handlerEnd{txStore: &txStore{pgStore: own}, tx: tx}
		return cmp.Or(rheo.AckTx(ctx, end, d), end.unanswered)
	})
}

// storeOf returns the store that a delivery has come from.
func storeOf(d *rheo.Delivery) (*pgStore, error) {
	s, err := storeparts.StoreOf(d)
	if err != nil {
		return nil, err
	}
	return ownStore(s)
}

// commitStatements returns the statements that acknowledge the event and commit. Pgx wants them at the beginning of a transaction, and without parameters.
func (p *pgStore) commitStatements(ctx context.Context, d *rheo.Delivery) (string, error) {
	g, err := p.findGroup(ctx, d.Stream, d.Group)
	if err != nil {
		return "", err
	}
	partition, ref, err := storekit.ParseLease(&d.Lease, g.stream.partitions)
	if err != nil {
		return "", err
	}
	key := leaseKey{partition, ref.Sequence, int64(ref.Claim)}
	if g.rows == nil {
		return p.commitWithNote(g, key, storeparts.CommitsAfter(d)), nil
	}
	return g.rows.commitStatements(key, storeparts.CommitsAfter(d)), nil
}

// handlerEnd is the store for the last call in the transaction of [HandlePgxTx]. Its Settle acknowledges the event and commits, in one round trip.
type handlerEnd struct {
	*txStore   // only for txError; it has no querier
	tx         pgx.Tx
	unanswered error // the commit has got no answer
}

// Bind implements [rheo.Tx].
func (h *handlerEnd) Bind(rheo.Store) (rheo.Store, error) { return h, nil }

// Settle implements [rheo.Store]. If nobody knows whether the commit has happened, it succeeds, as AckTx does before such a commit.
func (h *handlerEnd) Settle(ctx context.Context, _ store.SettleRequest) ([]error, error) {
	var server *pgconn.PgError
	err := h.tx.Commit(ctx)
	switch {
	case errors.Is(err, pgx.ErrTxClosed):
		return nil, h.txError(ctx, err)
	case !errors.As(err, &server) || closesConnection(server):
		h.unanswered = err
		return []error{nil}, nil
	case server.ConstraintName == h.names.prefix+"check_acked", isDuplicate(err, h.names.prefix+"acked_pkey"), isChangedSinceSnapshot(server):
		return []error{storekit.ErrLeaseLost}, nil
	default:
		return nil, h.txError(ctx, err)
	}
}
