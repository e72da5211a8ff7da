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
		if !hasSucceeded { // after a commit, a library's hooks would log the rollback as an error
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
	return h.RunGuarded(db, func(noteEnded func(bool)) error {
		return runWhenAdmitted(ctx, db, h, begin, func(tx T) error {
			watched := &watchedTx{Tx: tx}
			defer func() {
				if watched.hadEnded && ctx.Err() == nil { // database/sql rolls back by itself when ctx is cancelled
					noteEnded(false)
				}
			}()
			return RunAndCommit(watched, func(*watchedTx) error { return watched.noteWork(work(tx)) })
		})
	})
}

// runWhenAdmitted relies on finish to end the transaction.
func runWhenAdmitted[T Tx](ctx context.Context, db *sql.DB, h Handler, begin func() (T, error), finish func(T) error) error {
	var tx T
	limiter := LimiterOf(db)
	beginTx := func() (Tx, func(), error) {
		release, err := limiter.Begin(ctx, h, func() Pool { return DescribeSQL(db) }, func() (err error) {
			tx, err = begin()
			return err
		})
		return tx, release, err
	}
	finishTx := func() error { return finish(tx) }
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
