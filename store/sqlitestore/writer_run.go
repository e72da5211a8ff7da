package sqlitestore

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"strconv"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/dbpool"
	"github.com/rheo-go/rheo/internal/sqliteerr"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/internal/writelock"
)

// This file is the writer's goroutine. It borrows a connection from the pool, and repeatedly takes the write lock, runs
// all waiting calls, commits, and gives each caller its result. If one call makes the transaction fail, each call is
// rerun in its own transaction, so that no caller gets another's error.

// run processes calls until the queue is empty. Only one goroutine runs it at a time.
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

// hasMoreCalls reports whether any call is waiting. If not, run must exit, and the next call restarts it.
func (w *writer) hasMoreCalls() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running = len(w.waiting) > 0
	return w.running
}

// connect retries while the database is locked, because opening a connection needs a lock if the data source name sets
// the journal mode.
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

// refuseWaiting fails the next batch of waiting calls with err, or with [rheo.ErrClosed] if the store was closed.
func (w *writer) refuseWaiting(ctx context.Context, err error) {
	if closed := w.life.Begin(ctx); closed != nil {
		err = closed
	}
	for _, call := range w.takeBatch().calls {
		call.finish(err)
	}
}

// writeOnConn runs transactions on one connection for a short while, and then returns it to the pool, where others may
// be waiting for it.
func (w *writer) writeOnConn(ctx context.Context, conn *sql.Conn) {
	const maxTime = 50 * time.Millisecond
	s := &session{queryer: conn, texts: w.texts, prepares: true}
	restore, err := w.disableBusyTimeout(context.WithoutCancel(ctx), s)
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
		// Discard the connection, because it may be read-only or still in a transaction.
		_ = conn.Raw(func(any) error { return driver.ErrBadConn })
	}
	_ = conn.Close()
}

// disableBusyTimeout makes SQLite report a lock immediately. The store does its own waiting, because SQLite's busy
// handler sleeps ever longer and ignores a cancelled context. The returned function restores the connection's timeout,
// and reports whether it succeeded.
func (w *writer) disableBusyTimeout(ctx context.Context, s *session) (restore func() bool, err error) {
	var milliseconds int
	if _, err := s.queryRow(ctx, "busy-timeout", []any{&milliseconds}); err != nil || milliseconds == 0 {
		return func() bool { return true }, err
	}
	w.busyTimeout.Store(int64(time.Duration(milliseconds) * time.Millisecond))
	set := func(milliseconds int) error {
		var result any
		return s.queryText(ctx, s.texts["busy-timeout"]+" = "+strconv.Itoa(milliseconds), []any{&result}, func() error { return nil })
	}
	return func() bool { return set(milliseconds) == nil }, set(0)
}

// waitForCalls reports whether a call is waiting. If the queue is empty, it lingers briefly, so that a caller that
// writes in a loop finds its statements still prepared. It doesn't linger if the pool has no other free connection.
func (w *writer) waitForCalls(ctx context.Context) bool {
	if w.hasWaiting() {
		return ctx.Err() == nil
	}
	if pool := w.db.Stats(); pool.MaxOpenConnections > 0 && pool.InUse >= pool.MaxOpenConnections {
		return false
	}
	const maxWait = 10 * time.Millisecond
	timer := time.NewTimer(maxWait)
	defer timer.Stop()
	for {
		select {
		case <-w.arrived: // the signal may be from a call that has already run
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

// runTransaction runs the waiting calls in one transaction. It returns false if the connection must be discarded,
// because it may still be in a transaction or is read-only. A connection that was opened while the file was read-only
// stays that way.
func (w *writer) runTransaction(ctx context.Context, s *session) (clean bool) {
	w.yieldLock(ctx)
	place := dbpool.LimiterOf(w.db).JoinQueue()
	defer place.Leave()
	begun, err := w.beginTransaction(ctx, s, place.Ready())
	ctx = context.WithoutCancel(ctx) // finish the transaction even if the store is being closed
	if err != nil {
		w.refuseWaiting(ctx, err)
		return rollback(ctx, s) && !hasCode(err, codeReadOnly) // BEGIN may have succeeded despite the error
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
		w.repeatAlone(b.calls) // a single call may be to blame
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

// checkFiles fails if the transaction ran on a file that has been deleted or replaced. That matters even if nothing was
// written, because a repeated append would find its events in the lost file and report success.
func (w *writer) checkFiles(ctx context.Context, s *session, committed bool) error {
	if committed {
		return w.files.check(ctx, s, rheo.ErrAmbiguous) // the commit counts if someone puts the file back
	}
	return w.files.check(ctx, s, rheo.ErrRefused)
}

// yieldLock gives other connections a chance to take the write lock; see [writelock.Rests].
func (w *writer) yieldLock(ctx context.Context) {
	rest := w.rests.Due(time.Now())
	if rest > 0 {
		_ = timing.Sleep(ctx, rest) // beginTransaction notices a cancelled ctx
	}
}

// noteWork records how long a transaction held the lock, which determines the writer's next pause. The application
// controls its own append rate, so a transaction that touches no group's progress counts only while another connection
// is known to be writing.
func (w *writer) noteWork(tx *transaction, start time.Time) {
	const conflictWindow = time.Second // how long after a lock conflict another writer is assumed to be active
	if len(tx.ledgers) > 0 || start.Sub(w.lockedAt) < conflictWindow {
		w.rests.AddWork(start, time.Now(), writelock.WriterWorkPerRest)
	}
}

// beginTransaction waits for the write lock and begins a transaction. It gives up, with begun false, once no call is
// waiting any more.
//
// The writer's turn in the pool's queue only cuts the wait short. It keeps trying before that, because the transaction
// ahead may not be holding the lock, or may even be waiting for the writer's connection.
func (w *writer) beginTransaction(ctx context.Context, s *session, turn <-chan struct{}) (begun bool, err error) {
	wait := lockWait{wake: turn}
	for w.hasWaiting() {
		// Don't let ctx cancel BEGIN, because it would be unclear whether the transaction had started.
		_, err := s.tryExec(context.WithoutCancel(ctx), "begin")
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

// runCalls runs each call's change, and returns an error if the transaction must be rolled back.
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

// isRefusal reports whether the store itself refused a call. After any other error, SQLite may have rolled back the
// transaction.
func isRefusal(err error) bool {
	return errors.Is(err, rheo.ErrConflict) || errors.Is(err, rheo.ErrInvalid) || errors.Is(err, rheo.ErrNotFound)
}

// commit retries while the database is locked, because outside WAL mode, readers block a commit.
func commit(ctx context.Context, s *session) error {
	const maxWait = 30 * time.Second
	var wait lockWait
	for start := time.Now(); ; {
		_, err := s.tryExec(ctx, "commit")
		switch {
		case err == nil:
			return nil
		case !sqliteerr.IsLocked(err):
			return explainCommit(err)
		case time.Since(start) > maxWait:
			return explainError(ctx, err) // the transaction is still open and will be rolled back
		}
		_ = wait.sleep(ctx) // ctx is never cancelled here
	}
}

// rollback returns false if the connection may still be in the transaction.
func rollback(ctx context.Context, s *session) bool {
	_, err := s.tryExec(ctx, "rollback")
	if err == nil {
		return true
	}
	code, known := sqliteerr.Code(err)
	return known && code&0xff == codeError // SQLite had already rolled back
}
