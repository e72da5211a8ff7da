package jobs

import (
	"context"
	"database/sql"
	"slices"
	"sync"

	"github.com/rheo-go/rheo/internal/dbpool"
)

// SQLite has one writer, and each commit waits for the disk. If every job started and saved on its own, a hundred
// workers would sleep and retry until their busy timeouts ran out. Instead, one of the waiting callers takes a turn in
// the pool's queue for the write lock, and commits the changes of all the others along with its own (group commit).

type sqliteWriter struct {
	db   *database
	turn chan struct{} // full while a caller is writing for the others

	mu      sync.Mutex
	waiting []*writeCall
}

type writeCall struct {
	change func(context.Context, session) error
	result chan error
}

// write returns after the commit. If one change fails, so do all in its transaction.
func (w *sqliteWriter) write(ctx context.Context, change func(context.Context, session) error) error {
	call := &writeCall{change: change, result: make(chan error, 1)}
	w.mu.Lock()
	w.waiting = append(w.waiting, call)
	w.mu.Unlock()

	var err error
	select {
	case err = <-call.result:
		return err
	case <-ctx.Done():
		err = ctx.Err()
	case w.turn <- struct{}{}:
		if len(call.result) == 0 {
			err = w.commitWaiting(ctx)
		}
		<-w.turn
	}
	if w.withdraw(call) {
		return err
	}
	return <-call.result
}

// withdraw reports whether the call was still waiting for a transaction.
func (w *sqliteWriter) withdraw(call *writeCall) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.Index(w.waiting, call)
	if i >= 0 {
		w.waiting = slices.Delete(w.waiting, i, i+1)
	}
	return i >= 0
}

func (w *sqliteWriter) takeWaiting() []*writeCall {
	w.mu.Lock()
	defer w.mu.Unlock()
	calls := w.waiting
	w.waiting = nil
	return calls
}

// commitWaiting takes the waiting calls only once it has the lock, so that ctx limits nothing but the caller's own wait.
func (w *sqliteWriter) commitWaiting(ctx context.Context) error {
	pool := w.db.pool.db
	var calls []*writeCall
	err := dbpool.RunRequest(ctx, pool, func(noteBegun func()) error {
		conn, err := pool.Conn(ctx)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }() // fails only if already closed
		ctx := context.WithoutCancel(ctx)
		tx, err := conn.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		noteBegun()
		calls = w.takeWaiting()
		return dbpool.RunAndCommit(dbpool.Own(ctx, pool, tx, tx), func(tx dbpool.OwnedTx[*sql.Tx]) error {
			for _, call := range calls {
				if err := call.change(ctx, session{w.db, sqlQuerier{tx.Value}}); err != nil {
					return err
				}
			}
			return nil
		})
	})
	for _, call := range calls {
		call.result <- err
	}
	return err
}
