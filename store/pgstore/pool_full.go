package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// This file adapts a pgx pool to package dbpool, which stops handlers from exhausting the pool.

func describePool(pool *pgxpool.Pool) storeparts.Pool {
	stat := pool.Stat()
	return storeparts.Pool{Size: int(stat.MaxConns()), InUse: int(stat.AcquiredConns()), Setting: "pool_max_conns"}
}

// beginHandlerTx begins a handler's transaction, waiting if necessary so that one connection stays free for the store.
// Call release after the transaction has ended.
func beginHandlerTx(
	ctx context.Context, pool *pgxpool.Pool, deliveries []*rheo.Delivery, options pgx.TxOptions,
) (tx pgx.Tx, release func(), err error) {
	describe := func() storeparts.Pool { return describePool(pool) }
	release, err = storeparts.BeginTx(ctx, pool, deliveries, describe, func() (err error) {
		tx, err = pool.BeginTx(ctx, options)
		return err
	})
	return tx, release, err
}
