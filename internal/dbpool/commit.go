package dbpool

import (
	"context"
	"database/sql"
	"reflect"
	"time"

	"github.com/rheo-go/rheo/internal/sqliteerr"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/internal/writelock"
)

// When a COMMIT fails on a deferred foreign key or a lock, SQLite leaves the transaction open, while database/sql
// considers it finished and returns its connection to the pool. Most drivers roll back at that point. With a driver
// that doesn't, the pooled connection keeps the write lock forever, and whatever is written through it is never
// committed.

// OwnedTx is a transaction that Rheo has begun and will end. If its commit fails, it doesn't stay open.
type OwnedTx[X any] struct {
	Tx
	Value  X // the transaction in the type of the user's library
	commit func() error
}

// Own takes charge of a transaction on db, which tx can end.
func Own[X any](ctx context.Context, db *sql.DB, tx Tx, value X) OwnedTx[X] {
	return OwnedTx[X]{Tx: tx, Value: value, commit: func() error { return commitOrRollBack(ctx, db, tx) }}
}

// Begin starts a plain database/sql transaction.
func Begin(ctx context.Context, db *sql.DB, options *sql.TxOptions) (OwnedTx[*sql.Tx], error) {
	tx, err := db.BeginTx(ctx, options)
	return Own(ctx, db, tx, tx), err
}

// Commit implements [Tx].
func (t OwnedTx[X]) Commit() error { return t.commit() }

func commitOrRollBack(ctx context.Context, db *sql.DB, tx Tx) error {
	// Committing with a statement keeps the connection out of the pool until it has been rolled back. A library's own
	// Commit can't be replaced in this way, because it may run hooks that belong in the transaction.
	plain, isPlain := tx.(*sql.Tx)
	if isPlain && ctx.Err() == nil && isKnownToSkipRollback(db) {
		_, err := plain.ExecContext(context.WithoutCancel(ctx), "COMMIT")
		_ = plain.Rollback() // after a successful COMMIT, this only releases the connection
		return err
	}
	err := tx.Commit()
	if err != nil && (sqliteerr.IsConstraint(err) || sqliteerr.IsLocked(err)) {
		releaseWriteLock(ctx, db)
	}
	return err
}

func isKnownToSkipRollback(db *sql.DB) bool {
	return FindDriverPackage(db) == "github.com/glebarez/go-sqlite"
}

// FindDriverPackage returns the import path of the pool's driver, or "" if it is unknown.
func FindDriverPackage(db *sql.DB) string {
	driver := reflect.TypeOf(db.Driver())
	if driver == nil || driver.Kind() != reflect.Pointer {
		return ""
	}
	return driver.Elem().PkgPath()
}

// releaseWriteLock rolls back the transaction that a failed commit may have left in the pool. It has to keep trying,
// because another goroutine may have borrowed that connection.
func releaseWriteLock(ctx context.Context, db *sql.DB) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second) // several of the usual busy timeouts
	defer cancel()
	for sqliteerr.IsLocked(rollBackIdle(ctx, db)) {
		_ = timing.Sleep(ctx, writelock.RetryDelay) // rollBackIdle notices a cancelled ctx
	}
}

// rollBackIdle returns nil if it has rolled back a transaction on an idle connection, or if the write lock is free. It
// recurses while holding each connection, because the pool would otherwise hand out the same one again.
func rollBackIdle(ctx context.Context, db *sql.DB) error {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // fails only if already closed
	execute := func(statement string) error {
		_, err := conn.ExecContext(context.WithoutCancel(ctx), statement)
		return err
	}
	if execute("ROLLBACK") == nil {
		return nil
	}
	if db.Stats().Idle > 0 {
		return rollBackIdle(ctx, db)
	}
	if err := execute("BEGIN IMMEDIATE"); err != nil {
		return err
	}
	return execute("ROLLBACK")
}
