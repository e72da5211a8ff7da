package pgstore

import (
	"context"
	"database/sql"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
)

// HandlePgxTx is the tests' shorthand for a transactional handler on a pgx pool.
func HandlePgxTx[T any](pool *pgxpool.Pool, handle func(context.Context, pgx.Tx, *rheo.Delivery, T) error) rheo.Handler {
	return rheo.HandleJSON(rheo.InTx(NewTransactor(pool), handle))
}

// HandleSQLTx is like HandlePgxTx, for database/sql.
func HandleSQLTx[T any](db *sql.DB, handle func(context.Context, *sql.Tx, *rheo.Delivery, T) error) rheo.Handler {
	return rheo.HandleJSON(rheo.InTx(rheo.NewTransactor(db, db.BeginTx, nil), handle))
}
