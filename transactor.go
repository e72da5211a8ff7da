package rheo

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/sqliteerr"
)

// Transactor runs transactions of your database library, whose transaction type is X. Create one when your program
// starts, with [NewTransactor] for a library that is built on database/sql, or with pgstore.NewTransactor for pgx.
// Then use it to handle events with [InTx], and to publish them:
//
//	err := txs.Run(ctx, func(tx *gorm.DB) error {
//		if err := tx.Create(&order).Error; err != nil {
//			return err
//		}
//		return orders.AppendTx(ctx, txs.Tx(tx), Placed.New(order.Customer, order))
//	})
//
// A Transactor is safe for concurrent use.
type Transactor[X any] interface {
	// Run calls work in a new transaction. It commits if work returns nil, and rolls back if work returns an error or
	// panics. Do not commit or roll back in work.
	//
	// If you pass deliveries, Run acknowledges them in the transaction and keeps handlers from taking every connection
	// in the pool, as [InTx] does. Pass deliveries in a [BatchHandler], with a [Receiver], or in a handler that has
	// slow work to do before its transaction. Any error from work, including [BatchErrors], applies to all of the
	// deliveries.
	Run(ctx context.Context, work func(tx X) error, deliveries ...*Delivery) error

	// Tx converts a transaction for [Stream.AppendTx], [Stream.ScheduleTx] and [Stream.CancelTx]. It accepts any
	// transaction on the store's database, including one that you began yourself.
	Tx(tx X) Tx
}

// InTx makes handle run in a transaction that also acknowledges the event, so that its changes to your database take
// effect exactly once even if the event is redelivered. Pass the result to [Type.Handle], which lets the compiler check
// the payload's type, or to [HandleJSON]:
//
//	func bill(ctx context.Context, tx *gorm.DB, d *rheo.Delivery, order Order) error
//
//	handler := rheo.Route(Placed.Handle(rheo.InTx(txs, bill)))
//
// The transaction rolls back if handle returns an error or panics, or if another consumer has taken over the event.
// Errors mean the same as in any [Handler], except for [Continue]. Returning Continue rolls back the step's work like
// any other error, so the event is rejected. In a queue of package jobs, the transaction also saves the job's success.
//
// Leave the commit to Rheo. If handle commits, the attempt fails with an error that says so, and each retry can repeat
// its writes. An event that you publish with [Stream.AppendTx] rolls back with the transaction, whereas one that you
// publish with [Stream.Append] stays, and is published again by a retry unless it has an ID.
//
// If the database refuses or drops the connection before handle is called, the event keeps its attempt. If handle
// hangs, Rheo ends its transaction ten seconds after HandlerTimeout, unless a database/sql statement without a context
// is still running.
//
// Consumers need a connection to renew leases, so the InTx handlers that share a pool leave one of its connections
// free. On SQLite, these handlers run one at a time, and pause regularly during a backlog so that your application can
// write too.
func InTx[X, T any](
	txs Transactor[X], handle func(ctx context.Context, tx X, d *Delivery, payload T) error,
) func(ctx context.Context, d *Delivery, payload T) error {
	return func(ctx context.Context, d *Delivery, payload T) error {
		return txs.Run(ctx, func(tx X) error {
			if d == nil || d.job == nil {
				return handle(ctx, tx, d, payload)
			}
			return d.completeJobAfter(ctx, txs.Tx(tx), func() error { return handle(ctx, tx, d, payload) })
		}, d)
	}
}

// resultAfterRollback converts err to the result of a handler whose transaction was rolled back. It replaces
// BatchErrors and Continue with failures, because both report part of the work as done, and the consumer would skip
// that part.
func resultAfterRollback(err error) error {
	var each BatchErrors
	if errors.As(err, &each) {
		return fmt.Errorf("%w: BatchErrors rolls back the whole batch; return a plain error from a transaction: %s", ErrInvalid, err.Error())
	}
	var outcome *consumer.OutcomeError
	if !errors.As(err, &outcome) {
		return err
	}
	if _, continues := outcome.Progress(); !continues {
		return err
	}
	return Reject(fmt.Errorf("%w: Continue rolls back the transaction of this handler; use a plain handler that commits each step, "+
		"and returns Continue after the commit", ErrInvalid))
}

// findStore returns the store that the delivery came from, without its wrappers.
func (d *Delivery) findStore() (Store, error) {
	if d == nil || d.held == nil {
		return nil, invalidf("delivery", "has no lease; pass a delivery that came from your handler or Receive")
	}
	return groupOf(consumer.RunOf(d.held)).stream.client.store.innermost(), nil
}

// describeHandler returns what package dbpool needs to run a transaction for the deliveries, of which there must be at
// least one. Pass a nil s unless the transaction is known to be on the store's database.
func describeHandler(deliveries []*Delivery, s Store) dbpool.Handler {
	d := deliveries[0]
	if d == nil || d.held == nil {
		return dbpool.Handler{Logger: slog.Default(), Meter: new(dbpool.Meter)}
	}
	run := consumer.RunOf(d.held)
	h := dbpool.Handler{
		Logger: groupOf(run).stream.client.logger, Meter: &run.Pool, Store: s,
		BeginQueueing: d.held.BeginQueueing, AfterAbandon: d.held.AfterAbandon,
	}
	for _, d := range deliveries {
		if d != nil && d.held != nil { // AckTx will return an error for a delivery without a lease
			h.TxRecords = append(h.TxRecords, &d.held.OpenTx)
		}
	}
	return h
}

// The Transactor for libraries built on database/sql contains no SQL, because each transaction is bound to the store of
// the stream or delivery. That lets one program run on any of the SQL stores.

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
// On SQLite, prefer sqlitestore.NewTransactor or sqlitestore.NewTransactorFor, whose transactions queue for the lock.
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
		client := groupOf(consumer.RunOf(deliveries[0].held)).stream.client
		err := client.store.runHandlerWork(ctx, t.Tx(tx.Value), t.pool, func() error { return resultAfterRollback(work(tx.Value)) })
		if err != nil {
			return err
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
		if err != nil { // begin may have failed after BEGIN, and must not keep its connection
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
