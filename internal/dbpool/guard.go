package dbpool

import (
	"database/sql"
	"errors"
)

// This file detects that a handler's transaction ended before Rheo could commit or roll it back. transactor_misuse.go
// in package rheo decides what then happens to the events.

// OpenTx is a transaction that Rheo has begun for a handler.
type OpenTx struct {
	Pool  *sql.DB // nil for other drivers
	Store any     // the rheo.Store on the transaction's database, or nil if unknown
}

// GuardedFunc runs a handler's transaction, and calls noteEnded if it finds that the handler has ended it. If isAcked
// is true, a commit by the handler would have included the acknowledgement, which makes a retry safe.
type GuardedFunc func(noteEnded func(isAcked bool)) error

// RunGuarded calls run through h.Guard, and returns the result for the handler.
func (h Handler) RunGuarded(pool *sql.DB, run GuardedFunc) error {
	if h.Guard == nil {
		return run(func(bool) {})
	}
	return h.Guard(pool, run)
}

// MarkTxEnded marks err as meaning that the server has ended a transaction that database/sql still considers open.
// Every statement since then has been autocommitted.
func MarkTxEnded(err error) error { return txEndedError{err} }

type txEndedError struct{ error }

func (e txEndedError) Unwrap() error { return e.error }

// watchedTx records whether a transaction had already ended when Rheo tried to commit or roll it back.
type watchedTx struct {
	Tx
	hadEnded bool
}

func (w *watchedTx) Commit() error   { return w.noteResult(w.Tx.Commit()) }
func (w *watchedTx) Rollback() error { return w.noteResult(w.Tx.Rollback()) }

func (w *watchedTx) noteResult(err error) error {
	w.hadEnded = w.hadEnded || errors.Is(err, sql.ErrTxDone)
	return err
}

// noteWork records whether the handler's error says that the server ended the transaction. It ignores sql.ErrTxDone,
// which may come from a different transaction.
func (w *watchedTx) noteWork(err error) error {
	w.hadEnded = errors.As(err, new(txEndedError))
	return err
}
