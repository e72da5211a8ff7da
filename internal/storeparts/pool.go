package storeparts

import (
	"context"
	"database/sql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// Pool is a snapshot of a connection pool.
type Pool = dbpool.Pool

// DescribeSQLPool returns a snapshot of a database/sql pool.
func DescribeSQLPool(db *sql.DB) Pool { return dbpool.DescribeSQL(db) }

// BeginTx waits until the deliveries' handler may take a connection from the pool, and then calls begin; see
// [dbpool.Limiter.Begin]. If the consumer abandons the handler, another goroutine calls abort.
func BeginTx[P any](
	ctx context.Context, pool *P, deliveries []*rheo.Delivery, describe func() Pool, begin func() error, abort func(),
) (release func(), err error) {
	h := rheohook.Funcs.HandlerOf(deliveries...)
	release, err = dbpool.LimiterOf(pool).Begin(ctx, h, describe, begin)
	if err != nil {
		return nil, err
	}
	return h.EndOnAbandon(abort, release), nil
}

// ExplainEndedTx is [dbpool.ExplainEndedTx], for drivers other than database/sql.
func ExplainEndedTx(err error) error { return dbpool.ExplainEndedTx(err) }
