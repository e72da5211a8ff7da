package dbpool

import (
	"context"
	"database/sql"
	"errors"

	"github.com/rheo-go/rheo/internal/writelock"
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
	var tx T
	limiter := LimiterOf(db)
	beginTx := func() (writelock.Tx, func(), error) {
		release, err := limiter.Begin(ctx, h, func() Pool { return DescribeSQL(db) }, func() (err error) {
			tx, err = begin()
			return err
		})
		return tx, release, err
	}
	finishTx := func(release func()) error {
		end := h.EndOnAbandon(func() { _ = tx.Rollback() }, release) // begin may not have tied the transaction to ctx
		defer end()
		err := RunAndCommit(tx, work)
		if errors.Is(err, sql.ErrTxDone) && ctx.Err() == nil { // database/sql rolls back by itself when ctx is cancelled
			return ExplainEndedTx(err)
		}
		return err
	}
	turns := limiter.turns.Load()
	if turns == nil {
		_, release, err := beginTx()
		if err != nil {
			return err
		}
		return finishTx(release)
	}
	if err := h.checkNotNested(limiter); err != nil { // a nested transaction would never get its turn
		return err
	}
	var endTurn func()
	err := waitToBegin(ctx, func() (err error) {
		defer h.beginQueueing()()
		endTurn, err = turns.BeginHandler(ctx, beginTx)
		return err
	})
	if err != nil {
		return err
	}
	return finishTx(endTurn)
}
