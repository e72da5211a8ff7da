package dbpool

import (
	"context"
	"database/sql"
)

// Every transactional handler on a database/sql pool runs through this file, whatever its store and library are.

// Tx is an open transaction.
type Tx interface {
	Commit() error
	Rollback() error
}

// RunAndCommit calls work and commits. It rolls back if work returns an error or panics.
func RunAndCommit[T Tx](tx T, work func(T) error) error {
	hasSucceeded := false
	defer func() {
		if !hasSucceeded { // a library's hooks would log a rollback after the commit as an error
			_ = tx.Rollback()
		}
	}()
	if err := work(tx); err != nil {
		return err
	}
	hasSucceeded = true
	return tx.Commit()
}

// RunHandlerTx waits until a handler may use the pool, and then runs work in the transaction that begin returns.
func RunHandlerTx[T Tx](ctx context.Context, db *sql.DB, h Handler, begin func() (T, error), work func(T) error) error {
	var tx T
	limiter := LimiterOf(db)
	beginTx := func() (Tx, func(), error) {
		release, err := limiter.Begin(ctx, h, func() Pool { return DescribeSQL(db) }, func() (err error) {
			tx, err = begin()
			return err
		})
		return tx, release, err
	}
	finishTx := func() error { return RunAndCommit(tx, work) }
	if turns := limiter.turns.Load(); turns != nil {
		return turns.run(ctx, h, beginTx, finishTx)
	}
	_, release, err := beginTx()
	if err != nil {
		return err
	}
	defer release()
	return finishTx()
}
