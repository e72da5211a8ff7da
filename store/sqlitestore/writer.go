package sqlitestore

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store/storekit"
)

// Each commit waits for the disk, and SQLite allows one writer. If 100 goroutines each committed by themselves, they
// would queue up for 100 flushes. So they pass their changes to one goroutine, which runs all that wait in one
// transaction.

// writer runs all changes of this process. Calls that arrive while a transaction is under way share the next one, and so the cost
// of its commit. This file has the side of the callers, and writer_run.go the goroutine that writes.
//
// It is not a [storekit.Combiner], because it has a better answer for a caller whose context is cancelled. A Combiner returns
// [rheo.ErrAmbiguous] at once. But a transaction in a local file is short, so the writer waits until the commit begins, and then
// a moment longer. In nearly all cases it can then say whether the change happened.
type writer struct {
	db    *sql.DB
	texts statements
	life  *storekit.Lifetime
	files *databaseFiles

	mu      sync.Mutex
	waiting []*writeCall
	running bool          // whether there is a goroutine that writes
	arrived chan struct{} // receives a value when a call arrives

	isConnecting atomic.Bool // the goroutine that writes waits for a connection

	// Only the goroutine that writes uses these.
	ledgers  ledgerCache
	lockedAt time.Time // when another process had the write lock last
	rests    rests
}

// writeCall is one call of write.
type writeCall struct {
	ctx    context.Context //nolint:containedctx // the context of the caller that waits
	change func(ctx context.Context, tx *transaction) error
	alone  bool          // the call needs a transaction of its own
	batch  *batch        // nil while the call waits for the first time
	done   chan struct{} // closed when err is set
	err    error
}

// batch has the calls that share a transaction.
type batch struct {
	calls      []*writeCall
	committing chan struct{} // closed when the commit begins
}

func newWriter(db *sql.DB, texts statements, life *storekit.Lifetime, files *databaseFiles) *writer {
	return &writer{db: db, texts: texts, life: life, files: files, ledgers: make(ledgerCache), arrived: make(chan struct{}, 1)}
}

// write calls change in a transaction, on another goroutine, and returns when the transaction is committed. If the transaction
// was rolled back because of another call, write calls change again in a new one.
func (w *writer) write(ctx context.Context, change func(ctx context.Context, tx *transaction) error) error {
	if err := w.files.checkNotLost(); err != nil {
		return err
	}
	if w.isLockedByCaller(ctx) {
		return errWriteOutsideTx
	}
	call := &writeCall{ctx: ctx, change: change, done: make(chan struct{})}
	w.addCall(call)
	select {
	case <-call.done:
		return call.err
	case <-ctx.Done():
		return w.awaitCanceled(call)
	}
}

var errWriteOutsideTx = fmt.Errorf("%w: a handler cannot write outside its transaction, which holds SQLite's only write lock; "+
	"use AppendTx, ScheduleTx or CancelTx, or make the call after the transaction", rheo.ErrInvalid)

// isLockedByCaller reports whether ctx belongs to a handler with an open transaction on this database.
func (w *writer) isLockedByCaller(ctx context.Context) bool {
	return slices.ContainsFunc(storehook.ListOpenTxs(ctx), func(tx *dbpool.OpenTx) bool {
		own, ok := tx.Store.(*Store)
		return tx.Pool == w.db || ok && own.sqlite.life == w.life
	})
}

func (w *writer) addCall(call *writeCall) {
	w.mu.Lock()
	w.waiting = append(w.waiting, call)
	start := !w.running
	w.running = true
	w.mu.Unlock()
	select {
	case w.arrived <- struct{}{}:
	default:
	}
	if start {
		w.life.Go(w.run)
	}
}

// awaitCanceled returns the result of a call whose context has ended.
func (w *writer) awaitCanceled(call *writeCall) error {
	if w.removeWaiting(call) {
		if full := dbpool.DescribeSQL(w.db).ExplainTimeout(call.ctx); full != nil && w.isConnecting.Load() {
			return full
		}
		return fmt.Errorf("another connection has locked the database: %w", call.ctx.Err())
	}
	select {
	case <-call.done:
		return call.err
	case <-call.batch.committing:
	}
	const patience = 100 * time.Millisecond // most commits are much faster
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-call.done:
		return call.err
	case <-timer.C:
		return fmt.Errorf("%w: the context ended during the commit: %w", rheo.ErrAmbiguous, call.ctx.Err())
	}
}

// removeWaiting removes a call from the queue. It returns false if the call is no longer there.
func (w *writer) removeWaiting(call *writeCall) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.Index(w.waiting, call)
	if i < 0 {
		return false
	}
	w.waiting = slices.Delete(w.waiting, i, i+1)
	return true
}

func (w *writer) hasWaiting() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.waiting) > 0
}

// takeBatch takes the calls for the next transaction from the queue.
func (w *writer) takeBatch() *batch {
	const maxCalls = 512
	w.mu.Lock()
	defer w.mu.Unlock()
	n := min(len(w.waiting), maxCalls)
	if n > 0 && w.waiting[0].alone {
		n = 1
	}
	b := &batch{calls: slices.Clone(w.waiting[:n]), committing: make(chan struct{})}
	for _, call := range b.calls {
		call.batch = b
	}
	w.waiting = slices.Delete(w.waiting, 0, n)
	return b
}

// repeatAlone puts calls back to the head of the queue. Each then gets a transaction of its own. If the context of a call has
// ended, the call does not run again, and nothing was changed.
func (w *writer) repeatAlone(calls []*writeCall) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var again []*writeCall
	for _, call := range calls {
		if call.ctx.Err() != nil {
			call.finish(call.ctx.Err())
			continue
		}
		call.alone = true
		again = append(again, call)
	}
	w.waiting = append(again, w.waiting...)
}

// finish ends the call. If err is nil, the call keeps the error that its change has returned. Otherwise the transaction has failed, and
// the change may have conflicted with something that was rolled back.
func (c *writeCall) finish(err error) {
	if err != nil {
		c.err = err
	}
	close(c.done)
}
