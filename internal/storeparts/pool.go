package storeparts

import (
	"context"
	"database/sql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/storehook"
)

// Pool is a snapshot of a connection pool.
type Pool = dbpool.Pool

// DescribeSQLPool returns a snapshot of a database/sql pool.
func DescribeSQLPool(db *sql.DB) Pool { return dbpool.DescribeSQL(db) }

// BeginHandlerTx waits until the delivery's handler may take a connection from the pool, and then calls begin; see
// [dbpool.Limiter.Begin].
func BeginHandlerTx[P any](ctx context.Context, pool *P, d *rheo.Delivery, describe func() Pool, begin func() error) (release func(), err error) {
	return dbpool.LimiterOf(pool).Begin(ctx, storehook.HandlerOf([]*rheo.Delivery{d}), describe, begin)
}

// GuardHandlerTx calls run, which runs a handler's transaction on a driver other than database/sql; see
// [dbpool.Handler.RunGuarded].
func GuardHandlerTx(deliveries []*rheo.Delivery, run func(noteEnded func(isAcked bool)) error) error {
	return storehook.HandlerOf(deliveries).RunGuarded(nil, run)
}

// MarkTxEnded marks an error that says that the server has ended the user's transaction; see [dbpool.MarkTxEnded].
func MarkTxEnded(err error) error { return dbpool.MarkTxEnded(err) }
