package dbpool

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo/internal/sqliteerr"
)

// Three kinds of transactions take turns at SQLite's write lock, in the queue of queue.go:
//
//   - Handlers, of which only one is in the queue at a time, so that a backlog doesn't crowd out the others.
//   - Requests, which are the application's own transactions. They queue only if it has said that they write.
//   - The store's writer, which keeps trying the lock while it waits, and has pauses of its own.
//
// Handlers and requests leave the gaps of gaps.go for everybody outside the queue.

// SingleWriter marks a store whose database needs [TakeTurns].
type SingleWriter interface {
	SingleWriter()
}

// TakeTurns makes the handlers on a SQLite pool take turns from now on.
func TakeTurns(db *sql.DB) {
	limiter := LimiterOf(db)
	if limiter.turns.Load() == nil {
		limiter.turns.CompareAndSwap(nil, &turns{handler: make(chan struct{}, 1)})
	}
}

// turns shares one pool's write lock. Waiting here is not reported, because a larger pool would not help.
type turns struct {
	handler chan struct{} // full while a handler is in the queue or in its transaction
	queue   queue
	gaps    gaps
}

// JoinQueue lines up the store's writer. It returns nil if nobody takes turns on the pool.
func (l *Limiter) JoinQueue() *Place {
	t := l.turns.Load()
	if t == nil {
		return nil
	}
	return t.queue.join()
}

// RunRequest waits for a turn on a SQLite pool, and then calls run. That function must run one transaction, and call
// noteBegun as soon as it has begun.
func RunRequest(ctx context.Context, db *sql.DB, run func(noteBegun func()) error) error {
	TakeTurns(db)
	t := LimiterOf(db).turns.Load()
	place, err := t.awaitTurn(ctx)
	if err != nil {
		return fmt.Errorf("rheo: the transaction %w", err)
	}
	defer place.Leave()
	askedAt := time.Now()
	defer t.gaps.addBusyTime(askedAt)
	var begunAt time.Time
	// Unlike a handler, a request keeps the lock even if a gap is due, because somebody is waiting for its answer.
	err = run(func() {
		begunAt = time.Now()
		place.expireAfter(longestHold)
		t.gaps.noteBegin(askedAt)
		t.gaps.noteRequest()
	})
	if !begunAt.IsZero() {
		t.gaps.addRest(begunAt)
	}
	return err
}

// awaitTurn joins the queue, and waits until the earlier transactions and any gap are over.
func (t *turns) awaitTurn(ctx context.Context) (*Place, error) {
	queuedAt := time.Now()
	place := t.queue.join()
	select {
	case <-place.Ready():
		if place.isDismissed { // those who ask SQLite together also retry together, and only one of them wins each time
			sleep(ctx, rand.N(longestSleep))
		}
		delay := t.gaps.findDelay(queuedAt)
		if delay > 0 {
			t.gaps.leave(ctx, delay)
		}
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		place.Leave()
		return nil, newLockWaitError(ctx)
	}
	return place, nil
}

// The caller of a beginFunc must call release after the transaction ends.
type beginFunc func() (tx Tx, release func(), err error)

// beginHandler begins a handler's transaction in its turn. Call end after the transaction has ended.
//
// It keeps retrying after the busy timeout, so that a backlog in another process doesn't cost the event an attempt.
func (t *turns) beginHandler(ctx context.Context, h Handler, begin beginFunc) (end func(), err error) {
	defer h.beginQueueing()()
	select {
	case t.handler <- struct{}{}:
	case <-ctx.Done():
		return nil, fmt.Errorf("the handler %w", newLockWaitError(ctx))
	}
	defer func() {
		if end == nil { // begin failed or panicked
			<-t.handler
		}
	}()
	for {
		endTurn, err := t.tryLock(ctx, begin)
		if err != nil {
			return nil, err
		}
		if endTurn != nil {
			return func() {
				endTurn()
				<-t.handler
			}, nil
		}
	}
}

// tryLock uses one turn to begin a handler's transaction. If end and err are both nil, the handler must queue again.
func (t *turns) tryLock(ctx context.Context, begin beginFunc) (end func(), err error) {
	place, err := t.awaitTurn(ctx)
	if err != nil {
		return nil, fmt.Errorf("the handler %w", err)
	}
	askedAt := time.Now()
	endTurn := func() {
		t.gaps.addBusyTime(askedAt)
		place.Leave()
	}
	defer func() {
		if end == nil {
			endTurn()
		}
	}()
	tx, release, err := begin()
	if sqliteerr.IsLocked(err) {
		sleep(ctx, retryDelay)
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if t.gaps.noteBegin(askedAt) {
		_ = tx.Rollback() // the transaction is empty
		release()
		return nil, nil
	}
	place.expireAfter(longestHold)
	begunAt := time.Now()
	return func() {
		release()
		t.gaps.addRest(begunAt)
		endTurn()
	}, nil
}

func newLockWaitError(ctx context.Context) error {
	return fmt.Errorf("was still waiting for SQLite's write lock; keep all transactions short: %w", ctx.Err())
}
