package pgstore

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// Package jobs can't import pgx, so it runs its statements through the transactions of NewTransactor.

// pooledTx is a transaction that knows its transactor's pool.
type pooledTx struct {
	rheo.Tx
	tx   pgx.Tx
	pool *pgxpool.Pool
}

// Queriers implements [storeparts.QuerierSource].
func (t pooledTx) Queriers() (tx, pool storeparts.Querier) {
	if t.tx == nil {
		return nil, lentQuerier{t.pool}
	}
	return lentQuerier{t.tx}, lentQuerier{t.pool}
}

// pgxExecutor is a transaction or a pool.
type pgxExecutor interface {
	Query(ctx context.Context, statement string, parameters ...any) (pgx.Rows, error)
	Exec(ctx context.Context, statement string, parameters ...any) (pgconn.CommandTag, error)
}

// lentQuerier implements [storeparts.Querier].
type lentQuerier struct{ executor pgxExecutor }

func (q lentQuerier) Query(ctx context.Context, statement string, parameters []any, scan func(storeparts.Row) error) error {
	rows, err := q.executor.Query(ctx, statement, parameters...)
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

func (q lentQuerier) Exec(ctx context.Context, statement string, parameters []any) (int64, error) {
	tag, err := q.executor.Exec(ctx, statement, parameters...)
	return tag.RowsAffected(), err
}
