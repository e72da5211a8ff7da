package pgstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// PgxTx and SQLTx wrap the user's transaction in a querier, which hides the differences between pgx and database/sql.
// Bind then returns a txStore, whose calls run on that querier. See docs/design/transactions.md.

// PgxTx adapts a pgx transaction for use with [rheo.Stream.AppendTx] and [rheo.AckTx]. If you use [NewTransactor],
// its Tx method does the same.
//
// Appended events are assigned sequence numbers after the commit, so your transaction can stay open as long as you
// like without blocking other appends to the stream. If concurrent transactions append the same ID, only one event
// is stored, usually the first to commit. Rheo logs a warning if the dropped event had a different key, type or
// payload.
//
// AckTx does not block others either. Instead, at every isolation level, your commit fails if another consumer has
// taken over the event. At REPEATABLE READ or SERIALIZABLE, begin the transaction after you receive the event, or
// it will not see the lease.
func PgxTx(tx pgx.Tx) rheo.Tx {
	var err error
	if tx == nil {
		err = fmt.Errorf("%w: the transaction must not be nil", rheo.ErrInvalid)
	}
	return userTx{querier: pgxQuerier{tx}, err: err}
}

// SQLTx is like [PgxTx], but for database/sql and the libraries built on it:
//
//	pgstore.SQLTx(tx)                    // *sql.Tx, sqlx, sqlc
//	pgstore.SQLTx(tx.Statement.ConnPool) // GORM
//	pgstore.SQLTx(tx.Tx)                 // bun
//
// It works with pgx, lib/pq and bun's pgdriver. The store itself needs pgx: see [New] and [NewSQL].
//
// If you have a [rheo.Transactor], prefer its Tx method, which does the same on every SQL store.
func SQLTx(tx SQLExecutor) rheo.Tx {
	return userTx{querier: sqlQuerier{tx}, err: storeparts.CheckSQLTx(tx)}
}

// SQLExecutor runs statements in your transaction. The value must also have a Commit method, so that you cannot
// pass a connection pool by mistake.
type SQLExecutor interface {
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

type userTx struct {
	querier querier
	err     error // set if the transaction is unusable
}

// Bind implements [rheo.Tx].
func (t userTx) Bind(s rheo.Store) (rheo.Store, error) {
	own, err := ownStore(s)
	if err != nil {
		return nil, err
	}
	if t.err != nil {
		return nil, t.err
	}
	return &txStore{pgStore: own, querier: t.querier}, nil
}

func ownStore(s rheo.Store) (*pgStore, error) {
	own, ok := s.(*Store)
	if !ok {
		return nil, fmt.Errorf("%w: a PostgreSQL transaction needs a store from package pgstore, not %T", rheo.ErrUnsupported, s)
	}
	return own.store, nil
}

// querier runs statements in the user's transaction. Parameters must be scalars, because database/sql drivers differ in
// how they treat slices. query calls scan once per row.
type querier interface {
	query(ctx context.Context, statement string, parameters []any, scan func(row row) error) error
	// exec returns the number of affected rows. If the transaction can't report that, exec runs nothing and returns 0.
	exec(ctx context.Context, statement string, parameters ...any) (rows int64, err error)
	runJobStatement(ctx context.Context, statement *storeparts.JobStatement) error
}

type row interface{ Scan(targets ...any) error }

// pgxExecutor is a transaction, or a connection that has one open.
type pgxExecutor interface {
	Query(ctx context.Context, statement string, parameters ...any) (pgx.Rows, error)
	Exec(ctx context.Context, statement string, parameters ...any) (pgconn.CommandTag, error)
}

type pgxQuerier struct{ tx pgxExecutor }

func (q pgxQuerier) query(ctx context.Context, statement string, parameters []any, scan func(row) error) error {
	rows, err := q.tx.Query(ctx, statement, parameters...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		if err := scan(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

func (q pgxQuerier) exec(ctx context.Context, statement string, parameters ...any) (int64, error) {
	tag, err := q.tx.Exec(ctx, statement, parameters...)
	return tag.RowsAffected(), err
}

type sqlQuerier struct{ tx SQLExecutor }

func (q sqlQuerier) query(ctx context.Context, statement string, parameters []any, scan func(row) error) (err error) {
	rows, err := q.tx.QueryContext(ctx, statement, parameters...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	for rows.Next() {
		if err := scan(rows); err != nil {
			return err
		}
	}
	return rows.Err()
}

func (q sqlQuerier) exec(ctx context.Context, statement string, parameters ...any) (int64, error) {
	tx, ok := q.tx.(interface {
		ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	})
	if !ok {
		return 0, nil
	}
	result, err := tx.ExecContext(ctx, statement, parameters...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}
