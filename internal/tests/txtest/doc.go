// Package txtest tests events in your own transactions, with the database libraries that Go programs use: database/sql, sqlx,
// GORM and bun over the drivers pgx, lib/pq and go-sql-driver/mysql, and pgx itself.
// It is a module of its own, so that no other module requires these libraries.
//
// With bun, pass tx.Tx to pgstore.SQLTx. A bun.Tx itself gets an error that says so: it replaces each ? in a statement, and sends
// no arguments.
package txtest
