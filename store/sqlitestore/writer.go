package sqlitestore

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/writelock"
)

// Every commit waits for the disk, and SQLite allows only one writer, so 100 goroutines that committed separately would
// queue for 100 flushes. Instead they hand their changes to one goroutine, which runs all waiting changes in a single
// transaction (group commit).

// writer is the queue of this process's changes. writer_run.go has the goroutine that runs them.
//
// It isn't a [storeparts.Combiner], which returns [rheo.ErrAmbiguous] as soon as a caller's context is cancelled. A
// transaction on a local file is short, so the writer can afford to wait until the commit begins and a moment longer,
// and can then nearly always tell whether the change took effect.
type writer struct {
	db     *sql.DB
	texts  statements
	life   *storeparts.Lifetime
	files  *databaseFiles
	logger *slog.Logger

	mu      sync.Mutex
	waiting []*writeCall
	running bool          // the writer's goroutine is running
	arrived chan struct{} // signals a new call

	isConnecting atomic.Bool  // the writer's goroutine is waiting for a connection
	busyTimeout  atomic.Int64 // the busy timeout of the latest connection, as a time.Duration

	// Only the writer's goroutine uses these fields.
	ledgers  ledgerCache
	lockedAt time.Time // when another connection was last seen holding the write lock
	rests    writelock.Rests
}

type writeCall struct {
	ctx    context.Context //nolint:containedctx // the context of the caller that waits
	change func(ctx context.Context, tx *transaction) error
	alone  bool          // the call needs a transaction of its own
	batch  *batch        // nil until the call is first taken from the queue
	done   chan struct{} // closed once err is final
	err    error
}

// batch is the set of calls that share a transaction.
type batch struct {
	calls      []*writeCall
	committing chan struct{} // closed when the commit begins
}

func newWriter(db *sql.DB, texts statements, life *storeparts.Lifetime, files *databaseFiles, logger *slog.Logger) *writer {
	return &writer{db: db, texts: texts, life: life, files: files, logger: logger, ledgers: make(ledgerCache), arrived: make(chan struct{}, 1)}
}

// write runs change in a transaction on the writer's goroutine, and returns after the commit. If another call causes
// the transaction to roll back, change runs again in a new one.
func (w *writer) write(ctx context.Context, change func(ctx context.Context, tx *transaction) error) error {
	if err := w.files.checkNotLost(); err != nil {
		return err
	}
	call := &writeCall{ctx: ctx, change: change, done: make(chan struct{})}
	handlerTx := w.findHandlerTx(ctx)
	w.addCall(call)
	if handlerTx != nil {
		return w.awaitBesideHandler(call, handlerTx)
	}
	return w.await(call)
}

func (w *writer) await(call *writeCall) error {
	select {
	case <-call.done:
		return call.err
	case <-call.ctx.Done():
		return w.awaitCanceled(call)
	}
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

// awaitCanceled determines the result of a call whose context was cancelled.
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
	const maxWait = 100 * time.Millisecond // most commits are much faster
	timer := time.NewTimer(maxWait)
	defer timer.Stop()
	select {
	case <-call.done:
		return call.err
	case <-timer.C:
		return fmt.Errorf("%w: the context ended during the commit: %w", rheo.ErrAmbiguous, call.ctx.Err())
	}
}

// removeWaiting takes a call out of the queue, and reports whether it was still there.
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

// repeatAlone puts calls back at the head of the queue, each to run in its own transaction. A call whose context was
// cancelled fails instead, having changed nothing.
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

// finish completes the call. A non-nil err means that the transaction failed, and replaces the change's own error,
// which may have been a conflict with something that has now been rolled back.
func (c *writeCall) finish(err error) {
	if err != nil {
		c.err = err
	}
	close(c.done)
}
