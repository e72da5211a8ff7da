package rheo

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/sqliteerr"
)

// This file implements Transactor for libraries built on database/sql. It contains no SQL, because each transaction is
// bound to the store of the stream or delivery, which lets one program run on any of the SQL stores.

// SQLExecutor is the database/sql transaction inside your library's transaction, usually a [*sql.Tx]. It must also have
// the methods Commit and Rollback, so that a pool is not mistaken for a transaction.
type SQLExecutor interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	PrepareContext(ctx context.Context, query string) (*sql.Stmt, error)
}

// NewTransactor returns a [Transactor] for database/sql, or for a library that is built on it. The function begin
// starts a transaction on pool, and unwrap returns the database/sql transaction inside it. If X has the methods
// ExecContext, QueryContext, Commit and Rollback of a [*sql.Tx], unwrap can be nil:
//
//	txs := rheo.NewTransactor(db, db.BeginTx, nil)     // database/sql, sqlc
//	txs := rheo.NewTransactor(db.DB, db.BeginTxx, nil) // sqlx
//	txs := rheo.NewTransactor(db, orm.BeginTx, nil)    // ent, generated with --feature sql/execquery
//
// With bun:
//
//	txs := rheo.NewTransactor(db.DB, db.BeginTx, func(tx bun.Tx) rheo.SQLExecutor { return tx.Tx })
//
// With GORM, where pool is the result of db.DB():
//
//	begin := func(ctx context.Context, options *sql.TxOptions) (*gorm.DB, error) {
//		tx := db.WithContext(ctx).Begin(options)
//		return tx, tx.Error
//	}
//	txs := rheo.NewTransactor(pool, begin, func(tx *gorm.DB) rheo.SQLExecutor { return tx.Statement.ConnPool })
//
// Rheo calls begin with nil options. To choose an isolation level, write a begin function that passes its own options.
//
// The pool must connect to the store's own PostgreSQL, MySQL or SQLite database. With any other store, publishing and
// acknowledging return [ErrUnsupported], so use package inbox instead.
func NewTransactor[X any](
	pool *sql.DB, begin func(ctx context.Context, options *sql.TxOptions) (X, error), unwrap func(tx X) SQLExecutor,
) Transactor[X] {
	if unwrap == nil {
		unwrap = findExecutor[X]
	}
	return &sqlTransactor[X]{pool: pool, begin: begin, unwrap: unwrap}
}

// findExecutor is the default for unwrap. If tx can't run statements, it returns nil, which checkUnwrapped reports.
func findExecutor[X any](tx X) SQLExecutor {
	switch tx := any(tx).(type) {
	case SQLExecutor:
		return tx
	case queryingTx:
		return unpreparedTx{tx}
	}
	return nil
}

// queryingTx has the methods that Rheo calls on a user's transaction, which are also all that ent provides.
type queryingTx interface {
	dbpool.Tx
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// unpreparedTx adapts a queryingTx to SQLExecutor.
type unpreparedTx struct{ queryingTx }

// PrepareContext implements [SQLExecutor]. None of Rheo's stores calls it.
func (t unpreparedTx) PrepareContext(context.Context, string) (*sql.Stmt, error) {
	return nil, fmt.Errorf("%w: a %T cannot prepare statements", ErrUnsupported, t.queryingTx)
}

type sqlTransactor[X any] struct {
	pool   *sql.DB
	begin  func(context.Context, *sql.TxOptions) (X, error)
	unwrap func(X) SQLExecutor
}

// Tx implements [Transactor].
func (t *sqlTransactor[X]) Tx(tx X) Tx { return sqlTx{t.unwrap(tx)} }

// Run implements [Transactor].
func (t *sqlTransactor[X]) Run(ctx context.Context, work func(X) error, deliveries ...*Delivery) error {
	if t.pool == nil || t.begin == nil {
		return fmt.Errorf("rheo: %w", invalidf("NewTransactor", "needs a pool and a begin function, but one of them is nil"))
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // makes database/sql roll back even if unwrap could not find the transaction
	begin := func() (dbpool.OwnedTx[X], error) { return t.beginTx(ctx) }
	if len(deliveries) == 0 {
		return t.explainLock(ctx, runInTx(begin, work))
	}
	s, err := deliveries[0].findStore()
	if err != nil {
		return fmt.Errorf("rheo: acknowledge in a transaction: %w", err)
	}
	if _, ok := s.(dbpool.SingleWriter); ok {
		dbpool.TakeTurns(t.pool)
	}
	return dbpool.RunHandlerTx(ctx, t.pool, describeHandler(deliveries, s), begin, func(tx dbpool.OwnedTx[X]) error {
		if err := work(tx.Value); err != nil {
			client := groupOf(consumer.RunOf(deliveries[0].held)).stream.client
			return client.store.explainTxError(t.Tx(tx.Value), resultAfterRollback(err))
		}
		return AckTx(ctx, t.Tx(tx.Value), deliveries...)
	})
}

func runInTx[X any](begin func() (dbpool.OwnedTx[X], error), work func(X) error) error {
	tx, err := begin()
	if err != nil {
		return err
	}
	return dbpool.RunAndCommit(tx, func(tx dbpool.OwnedTx[X]) error { return work(tx.Value) })
}

// explainLock names the likely mistake if SQLite's busy timeout has run out while the calling handler holds the lock.
func (t *sqlTransactor[X]) explainLock(ctx context.Context, err error) error {
	isOnPool := func(tx *dbpool.OpenTx) bool { return tx.Limiter == dbpool.LimiterOf(t.pool) }
	if sqliteerr.IsLocked(err) && slices.ContainsFunc(lease.ListOpenTxs(ctx), isOnPool) {
		return fmt.Errorf("%w: the handler's transaction holds SQLite's only write lock; if the handler began a transaction inside "+
			"its transaction, use the one that it was given: %w", ErrInvalid, err)
	}
	return err
}

// beginTx prefers the library's own Commit and Rollback, because they may run hooks, as bun's do.
func (t *sqlTransactor[X]) beginTx(ctx context.Context) (_ dbpool.OwnedTx[X], err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		if err != nil { // begin may have failed after BEGIN, and its connection must be free before we try again
			cancel()
		}
	}()
	tx, err := t.begin(ctx, nil)
	if err != nil {
		return dbpool.OwnedTx[X]{}, err
	}
	if own, ok := any(tx).(dbpool.Tx); ok {
		return dbpool.Own(ctx, t.pool, own, tx), nil
	}
	inner, err := checkUnwrapped(t.unwrap(tx))
	return dbpool.Own(ctx, t.pool, inner, tx), err
}

func checkUnwrapped(executor SQLExecutor) (dbpool.Tx, error) {
	if executor == nil {
		return nil, invalidf("NewTransactor", "needs an unwrap function that returns the database/sql transaction inside yours; "+
			"with ent, generate your client with --feature sql/execquery instead")
	}
	tx, ok := executor.(dbpool.Tx)
	if !ok {
		return nil, fmt.Errorf("%w: a %T is not a transaction; use the transaction that you began, not the database", ErrInvalid, executor)
	}
	return tx, nil
}

// sqlBinder is a store that can run its calls in a database/sql transaction. It mirrors storeparts.SQLBinder.
type sqlBinder interface {
	BindSQL(tx SQLExecutor) (Store, error)
}

// sqlTx is a database/sql transaction for any SQL store.
type sqlTx struct{ executor SQLExecutor }

// Bind implements [Tx].
func (t sqlTx) Bind(s Store) (Store, error) {
	binder, ok := s.(sqlBinder)
	if !ok {
		return nil, fmt.Errorf("%w: a %T cannot take part in a SQL transaction; keep the events in the same database, or use package inbox",
			ErrUnsupported, s)
	}
	if _, err := checkUnwrapped(t.executor); err != nil {
		return nil, err
	}
	return binder.BindSQL(t.executor)
}
