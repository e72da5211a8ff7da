package sqlitestore

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/sqliteerr"
)

// This file is the goroutine that writes. It borrows a connection of your pool, and repeats: take the write lock, run
// all calls that wait, commit, and tell each caller its result. If one call makes the transaction fail, each runs again
// in a transaction of its own, so that nobody gets the error of another.

// run runs the calls that wait, until there are none. It runs on one goroutine at a time.
func (w *writer) run() {
	ctx := w.life.Context()
	for w.hasMoreCalls() {
		conn, err := w.connect(ctx)
		if err != nil {
			w.refuseWaiting(ctx, err)
			continue
		}
		w.writeOnConn(ctx, conn)
	}
}

// hasMoreCalls reports whether a call waits. If not, run ends, and the next call starts it again.
func (w *writer) hasMoreCalls() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running = len(w.waiting) > 0
	return w.running
}

// connect also waits for locks, because a new connection needs one if the data source name sets the journal mode.
func (w *writer) connect(ctx context.Context) (*sql.Conn, error) {
	w.isConnecting.Store(true)
	defer w.isConnecting.Store(false)
	var wait lockWait
	for {
		conn, err := w.db.Conn(ctx)
		if err == nil {
			return conn, nil
		}
		if !sqliteerr.IsLocked(err) || !w.hasWaiting() || wait.sleep(ctx) != nil {
			return nil, explainError(ctx, err)
		}
	}
}

// refuseWaiting ends the calls that wait with err, or with [rheo.ErrClosed] if the store was closed.
func (w *writer) refuseWaiting(ctx context.Context, err error) {
	if closed := w.life.Begin(ctx); closed != nil {
		err = closed
	}
	for _, call := range w.takeBatch().calls {
		call.finish(err)
	}
}

// writeOnConn runs transactions on one connection, and returns it to the pool after a while, because others may wait for it.
func (w *writer) writeOnConn(ctx context.Context, conn *sql.Conn) {
	const maxTime = 50 * time.Millisecond
	s := &session{queryer: conn, texts: w.texts, prepares: true}
	restore, err := disableBusyTimeout(context.WithoutCancel(ctx), s)
	if err != nil {
		w.refuseWaiting(ctx, err)
	}
	clean := true
	for start := time.Now(); err == nil && clean && time.Since(start) < maxTime && w.waitForCalls(ctx); {
		clean = w.runTransaction(ctx, s)
	}
	clean = restore() && clean
	s.close()
	if !clean {
		// The pool must not reuse a connection that may still be in a transaction, or can only read.
		_ = conn.Raw(func(any) error { return driver.ErrBadConn })
	}
	_ = conn.Close() // it returns to the pool in any case
}

// disableBusyTimeout makes SQLite report a lock at once. The store waits by itself, because SQLite waits in longer and longer
// steps, and does not stop when the context is cancelled. The function restore sets the timeout of your connection again, and reports
// whether that worked.
func disableBusyTimeout(ctx context.Context, s *session) (restore func() bool, err error) {
	var milliseconds int
	if _, err := s.queryRow(ctx, "busy-timeout", []any{&milliseconds}); err != nil || milliseconds == 0 {
		return func() bool { return true }, err
	}
	set := func(milliseconds int) error {
		var result any
		return s.queryText(ctx, s.texts["busy-timeout"]+" = "+strconv.Itoa(milliseconds), []any{&result}, func() error { return nil })
	}
	return func() bool { return set(milliseconds) == nil }, set(0)
}

// waitForCalls reports whether a call waits. If there is none, it waits a moment for one: a caller that writes again and again
// then finds its statements prepared. It does not wait if the pool has no other connection to give.
func (w *writer) waitForCalls(ctx context.Context) bool {
	if w.hasWaiting() {
		return ctx.Err() == nil
	}
	if pool := w.db.Stats(); pool.MaxOpenConnections > 0 && pool.InUse >= pool.MaxOpenConnections {
		return false
	}
	const patience = 10 * time.Millisecond
	timer := time.NewTimer(patience)
	defer timer.Stop()
	for {
		select {
		case <-w.arrived: // the call may be done by now
			if w.hasWaiting() {
				return true
			}
		case <-timer.C:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// runTransaction runs the calls that wait in one transaction. It returns false if the connection may still be in a transaction
// afterwards, or can only read. A connection that was opened while the file was read-only stays so.
func (w *writer) runTransaction(ctx context.Context, s *session) (clean bool) {
	w.yieldLock(ctx)
	begun, err := w.beginTransaction(ctx, s)
	ctx = context.WithoutCancel(ctx) // a transaction that has begun is finished, even if the store is closed meanwhile
	if err != nil {
		w.refuseWaiting(ctx, err)
		return rollback(ctx, s) && !hasCode(err, codeReadOnly) // it may have begun in spite of the error
	}
	if !begun {
		return true
	}
	b := w.takeBatch()
	tx := newTransaction(s, w.ledgers)
	defer w.noteWork(tx, time.Now())
	err = tx.runCalls(ctx, b.calls)
	committed := false
	if err == nil && tx.changes > 0 {
		close(b.committing)
		err = commit(ctx, s)
		committed = err == nil
	}
	clean = committed || rollback(ctx, s) && !hasCode(err, codeReadOnly)
	if clean && len(b.calls) > 1 && (isRefusal(err) || errors.Is(err, rheo.ErrRefused) || hasCode(err, codeFull)) {
		w.repeatAlone(b.calls) // only one of them may be the cause
		return true
	}
	if err == nil {
		err = w.checkFiles(ctx, s, committed)
	}
	if err == nil {
		tx.finishCommit()
	}
	for _, call := range b.calls {
		call.finish(err)
	}
	return clean
}

// checkFiles returns an error if a transaction has ended in a file that has lost its name. That also matters if it has written nothing: a
// repeated append finds its events there.
func (w *writer) checkFiles(ctx context.Context, s *session, committed bool) error {
	if committed {
		return w.files.check(ctx, s, rheo.ErrAmbiguous) // somebody may put the file back
	}
	return w.files.check(ctx, s, rheo.ErrRefused)
}

// yieldLock gives other connections a chance to take the write lock; see writer_rest.go.
func (w *writer) yieldLock(ctx context.Context) {
	rest := w.rests.due(time.Now())
	if rest > 0 {
		_ = sleep(ctx, rest) // if ctx ends, beginTransaction notices
	}
}

// noteWork counts a transaction towards the next rest. The application decides for itself how much it appends, so
// appends alone count only while another connection is known to write.
func (w *writer) noteWork(tx *transaction, start time.Time) {
	const memory = time.Second // for so long after a conflict, the other connection is assumed to write
	if len(tx.ledgers) > 0 || start.Sub(w.lockedAt) < memory {
		w.rests.addWork(start, time.Now())
	}
}

// beginTransaction begins a transaction with the write lock of the database. If another connection has the lock, it waits. If no
// call waits any longer, begun is false.
func (w *writer) beginTransaction(ctx context.Context, s *session) (begun bool, err error) {
	var wait lockWait
	for w.hasWaiting() {
		_, err := s.tryExec(context.WithoutCancel(ctx), "begin") // if it were canceled, the transaction might have begun
		if err == nil {
			return true, nil
		}
		if !sqliteerr.IsLocked(err) {
			return false, explainError(ctx, err)
		}
		w.lockedAt = time.Now()
		if err := wait.sleep(ctx); err != nil {
			return false, err
		}
	}
	return false, nil
}

// runCalls runs the changes of the calls. It returns an error if the transaction must be rolled back.
func (t *transaction) runCalls(ctx context.Context, calls []*writeCall) error {
	for _, call := range calls {
		before := t.changes
		call.err = call.change(ctx, t)
		if call.err != nil && (t.changes != before || !isRefusal(call.err)) {
			return call.err
		}
	}
	return t.save(ctx)
}

// isRefusal reports whether the store itself has refused a call. After any other error, SQLite may have rolled the transaction
// back.
func isRefusal(err error) bool {
	return errors.Is(err, rheo.ErrConflict) || errors.Is(err, rheo.ErrInvalid) || errors.Is(err, rheo.ErrNotFound)
}

// commit waits for readers, because they hold up a commit if the journal mode is not WAL.
func commit(ctx context.Context, s *session) error {
	const patience = 30 * time.Second
	var wait lockWait
	for start := time.Now(); ; {
		_, err := s.tryExec(ctx, "commit")
		switch {
		case err == nil:
			return nil
		case !sqliteerr.IsLocked(err):
			return explainCommit(err)
		case time.Since(start) > patience:
			return explainError(ctx, err) // the transaction is still open and will be rolled back
		}
		_ = wait.sleep(ctx) // ctx does not end
	}
}

// rollback returns false if the connection may still be in the transaction.
func rollback(ctx context.Context, s *session) bool {
	_, err := s.tryExec(ctx, "rollback")
	if err == nil {
		return true
	}
	code, known := sqliteerr.Code(err)
	return known && code&0xff == codeError // SQLite has already rolled it back
}
