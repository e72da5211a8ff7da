package sqlitestore

import (
	"context"
	"database/sql"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/dbpool"
)

// NewTransactor returns a [rheo.Transactor] for database/sql transactions that write. They queue for SQLite's write
// lock together with the pool's handlers and the store, which under load is much faster than sleeping and retrying as
// SQLite does. While the queue is busy, it pauses regularly so that your other statements and processes can write too.
//
// Pass the pool that you gave to [New], opened with _txlock=immediate. The busy timeout doesn't include the time in
// the queue, so use a context to limit the wait. Begin transactions that only read on the pool itself, because they
// would take turns too.
func NewTransactor(db *sql.DB) rheo.Transactor[*sql.Tx] {
	return NewTransactorFor(db, db.BeginTx, nil)
}

// NewTransactorFor is like [NewTransactor], for a library that is built on database/sql. It takes the same arguments as
// [rheo.NewTransactor]:
//
//	txs := sqlitestore.NewTransactorFor(db.DB, db.BeginTxx, nil) // sqlx
func NewTransactorFor[X any](
	pool *sql.DB, begin func(ctx context.Context, options *sql.TxOptions) (X, error), unwrap func(tx X) rheo.SQLExecutor,
) rheo.Transactor[X] {
	return queuedTransactor[X]{Transactor: rheo.NewTransactor(pool, begin, unwrap), pool: pool}
}

type queuedTransactor[X any] struct {
	rheo.Transactor[X]
	pool *sql.DB
}

// Run implements [rheo.Transactor].
func (t queuedTransactor[X]) Run(ctx context.Context, work func(X) error, deliveries ...*rheo.Delivery) error {
	// Every transactor queues its handlers, and reports a missing pool. A nested transaction would wait for itself.
	isOnPool := func(tx *dbpool.OpenTx) bool { return tx.Limiter == dbpool.LimiterOf(t.pool) }
	if len(deliveries) > 0 || t.pool == nil || slices.ContainsFunc(lease.ListOpenTxs(ctx), isOnPool) {
		return t.Transactor.Run(ctx, work, deliveries...)
	}
	return dbpool.RunRequest(ctx, t.pool, func(noteBegun func()) error {
		return t.Transactor.Run(ctx, func(tx X) error {
			noteBegun()
			return work(tx)
		})
	})
}
