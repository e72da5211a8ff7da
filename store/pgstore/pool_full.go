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
	return storeparts.Pool{
		Size: int(stat.MaxConns()), InUse: int(stat.AcquiredConns()), Idle: int(stat.IdleConns()), Open: int(stat.TotalConns()),
		Setting: "pool_max_conns",
	}
}

// beginHandlerTx begins a handler's transaction, waiting if necessary so that one connection stays free for the store.
// It calls chooseOptions as part of beginning, because that may need a connection too. Call release after the
// transaction has ended.
func beginHandlerTx(
	ctx context.Context, pool *pgxpool.Pool, deliveries []*rheo.Delivery, chooseOptions func() (pgx.TxOptions, error),
) (pgx.Tx, func(), error) {
	var tx *abortableTx
	describe := func() storeparts.Pool { return describePool(pool) }
	begin := func() error {
		options, err := chooseOptions()
		if err != nil {
			return err
		}
		tx, err = beginAbortable(ctx, pool, options)
		return err
	}
	release, err := storeparts.BeginTx(ctx, pool, deliveries, describe, begin, func() { tx.abort() })
	return tx, release, err
}
