package storeparts

import "context"

// Querier runs SQL statements with any driver, and returns the driver's own errors.
type Querier interface {
	// Query calls scan once for each row.
	Query(ctx context.Context, statement string, parameters []any, scan func(Row) error) error
	// Exec returns the number of affected rows.
	Exec(ctx context.Context, statement string, parameters []any) (rows int64, err error)
}

// Row is the current row of a query.
type Row interface{ Scan(targets ...any) error }

// QuerierSource is a [rheo.Tx] of a driver that doesn't use database/sql.
type QuerierSource interface {
	// Queriers returns the transaction, or nil if the user passed none, and the pool of its transactor.
	Queriers() (tx, pool Querier)
}
