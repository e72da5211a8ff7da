package sqlitestore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/dbpool"
)

// A handler that calls Append inside its transaction waits for the lock that it holds itself. A goroutine that the
// handler has started looks the same to us, but gets the lock as soon as the handler commits. Such a write therefore
// waits like any other, and we suspect the mistake only when the same transaction outlasts the busy timeout.

// minBusyTimeout is the usual busy timeout. It also applies if the connections have a shorter one, or none.
const minBusyTimeout = 5 * time.Second

const lockedByHandler = "the handler's transaction still holds SQLite's only write lock; a handler cannot write outside its transaction " +
	"while that is open, so use AppendTx, ScheduleTx or CancelTx, or make the call afterwards"

// findHandlerTx returns the open transaction on this database of the handler to which ctx belongs, or nil.
func (w *writer) findHandlerTx(ctx context.Context) *dbpool.OpenTx {
	for _, tx := range lease.ListOpenTxs(ctx) {
		own, ok := tx.Store.(*Store)
		if tx.Limiter == dbpool.LimiterOf(w.db) || ok && own.sqlite.life == w.life {
			return tx
		}
	}
	return nil
}

// awaitBesideHandler is like await, for a call that was made while its handler had tx open.
func (w *writer) awaitBesideHandler(call *writeCall, tx *dbpool.OpenTx) error {
	timer := time.NewTimer(max(time.Duration(w.busyTimeout.Load()), minBusyTimeout))
	defer timer.Stop()
	select {
	case <-call.done:
		return call.err
	case <-call.ctx.Done():
	case <-timer.C:
	}
	isStillOpen := slices.Contains(lease.ListOpenTxs(call.ctx), tx)
	if !isStillOpen {
		return w.await(call)
	}
	_, hasDeadline := call.ctx.Deadline()
	isDetached := call.ctx.Done() == nil
	switch {
	case call.ctx.Err() == nil && (hasDeadline || isDetached): // the caller has chosen how long to wait
		w.logger.WarnContext(call.ctx, lockedByHandler)
	case w.removeWaiting(call):
		return fmt.Errorf("%w: %s", cmp.Or(call.ctx.Err(), rheo.ErrInvalid), lockedByHandler)
	}
	return w.await(call)
}
