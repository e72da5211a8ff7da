// Package txtest tests Rheo inside the user's own transactions, with the common Go database libraries: native pgx, and
// database/sql, sqlx, GORM and bun on the pgx, lib/pq and go-sql-driver/mysql drivers. It is a separate module, so that
// no other module depends on these libraries.
//
// With bun, pass tx.Tx to pgstore.SQLTx. Passing the bun.Tx itself returns an error that says so, because bun
// interpolates each ? in a statement and sends no arguments.
package txtest
