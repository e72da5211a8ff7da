package pgstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
)

// The transactor runs a handler and acknowledges its event in the same transaction, whose commit fails if another
// consumer has taken over the event. It saves a round trip by sending the acknowledgement together with COMMIT.

// NewTransactor returns a [rheo.Transactor] for a pgx pool, which must connect to the store's database.
//
//	txs := pgstore.NewTransactor(pool)
//	handler := rheo.Route(Placed.Handle(rheo.InTx(txs, bill)))
//
// For database/sql and the libraries that are built on it, use [rheo.NewTransactor].
func NewTransactor(pool *pgxpool.Pool) rheo.Transactor[pgx.Tx] { return pgxTransactor{pool} }

type pgxTransactor struct{ pool *pgxpool.Pool }

// Tx implements [rheo.Transactor].
func (t pgxTransactor) Tx(tx pgx.Tx) rheo.Tx { return PgxTx(tx) }

// Run implements [rheo.Transactor].
func (t pgxTransactor) Run(ctx context.Context, work func(pgx.Tx) error, deliveries ...*rheo.Delivery) error {
	switch {
	case t.pool == nil:
		return fmt.Errorf("%w: the pool must not be nil", rheo.ErrInvalid)
	case len(deliveries) == 0:
		return pgx.BeginFunc(ctx, t.pool, work)
	case len(deliveries) == 1:
		return t.runForOne(ctx, work, deliveries[0])
	}
	defaults := func() (pgx.TxOptions, error) { return pgx.TxOptions{}, nil }
	return t.runHandler(ctx, deliveries, defaults, work, func(tx pgx.Tx) error {
		if err := rheo.AckTx(ctx, PgxTx(tx), deliveries...); err != nil {
			return err
		}
		return tx.Commit(ctx)
	})
}

// runForOne runs the transaction for a single delivery, sending the acknowledgement together with the commit.
func (t pgxTransactor) runForOne(ctx context.Context, work func(pgx.Tx) error, d *rheo.Delivery) error {
	own, err := storeOf(d)
	if err != nil {
		return err
	}
	chooseOptions := func() (pgx.TxOptions, error) {
		commit, err := own.commitStatements(ctx, d)
		return pgx.TxOptions{CommitQuery: commit}, err
	}
	return t.runHandler(ctx, []*rheo.Delivery{d}, chooseOptions, work, func(tx pgx.Tx) error {
		end := &handlerEnd{txStore: &txStore{pgStore: own}, tx: tx}
		return cmp.Or(rheo.AckTx(ctx, end, d), end.unanswered)
	})
}

func (t pgxTransactor) runHandler(
	ctx context.Context, deliveries []*rheo.Delivery, chooseOptions func() (pgx.TxOptions, error), work, commit func(pgx.Tx) error,
) error {
	tx, release, err := beginHandlerTx(ctx, t.pool, deliveries, chooseOptions)
	if err != nil {
		return err
	}
	defer release()
	defer func() { _ = tx.Rollback(ctx) }() // does nothing after the commit
	if err := work(tx); err != nil {
		return storeparts.RefuseContinue(err)
	}
	err = commit(tx)
	if errors.Is(err, pgx.ErrTxClosed) {
		return storeparts.ExplainEndedTx(err)
	}
	return err
}

func storeOf(d *rheo.Delivery) (*pgStore, error) {
	s, err := storeparts.StoreOf(d)
	if err != nil {
		return nil, err
	}
	return ownStore(s)
}

// commitStatements returns the SQL that acknowledges the event and commits. It can't have parameters, because pgx takes
// it as a plain string when the transaction begins.
func (p *pgStore) commitStatements(ctx context.Context, d *rheo.Delivery) (string, error) {
	g, err := p.findGroup(ctx, d.Stream, d.Group)
	if err != nil {
		return "", err
	}
	partition, ref, err := storeparts.ParseLease(&d.Lease, g.stream.partitions)
	if err != nil {
		return "", err
	}
	key := leaseKey{partition, ref.Sequence, int64(ref.Claim)}
	return g.formatCommit(key, storeparts.CommitsAfter(d)), nil
}

// handlerEnd is the store that runForOne passes to AckTx. Its Settle acknowledges the event and commits, in one round
// trip.
type handlerEnd struct {
	*txStore   // used only for txError, so its querier is nil
	tx         pgx.Tx
	unanswered error // set if the server never answered the commit
}

// Bind implements [rheo.Tx].
func (h *handlerEnd) Bind(rheo.Store) (rheo.Store, error) { return h, nil }

// Settle implements [rheo.Store]. If the commit's outcome is unknown, it reports success and records the error in
// h.unanswered, because an ordinary AckTx would also have succeeded before the commit failed.
func (h *handlerEnd) Settle(ctx context.Context, _ store.SettleRequest) ([]error, error) {
	var server *pgconn.PgError
	err := h.tx.Commit(ctx)
	switch {
	case errors.Is(err, pgx.ErrTxClosed):
		return nil, h.txError(ctx, err)
	case !errors.As(err, &server) || closesConnection(server):
		h.unanswered = err
		return []error{nil}, nil
	case server.ConstraintName == h.names.prefix+"lease_held", isChangedSinceSnapshot(server):
		return []error{storeparts.ErrLeaseLost}, nil
	default:
		return nil, h.txError(ctx, err)
	}
}

// BindSQL implements [storeparts.SQLBinder].
func (p *pgStore) BindSQL(tx rheo.SQLExecutor) (rheo.Store, error) {
	return SQLTx(tx).Bind(&Store{store: p})
}
