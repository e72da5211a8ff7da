// Package writelock shares SQLite's write lock among the transactions of one pool.
//
// Three kinds of transactions take turns at it, in the queue of queue.go:
//
//   - Handlers, of which only one is in the queue at a time, so that a backlog doesn't crowd out the others.
//   - Requests, which are the application's own transactions. They queue only if it has said that they write.
//   - The store's writer, which keeps trying the lock while it waits, and has pauses of its own.
//
// Handlers and requests leave the gaps of gaps.go for everybody outside the queue.
package writelock

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo/internal/sqliteerr"
	"github.com/rheo-go/rheo/internal/timing"
)

// Turns shares one pool's write lock. Waiting here is not reported, because a larger pool would not help.
type Turns struct {
	handler chan struct{} // full while a handler is in the queue or in its transaction
	queue   queue
	gaps    gaps
}

// NewTurns returns an empty queue.
func NewTurns() *Turns { return &Turns{handler: make(chan struct{}, 1)} }

// Join lines up the store's writer.
func (t *Turns) Join() *Place { return t.queue.join() }

// RunRequest waits for a turn, and then calls run. That function must run one transaction, and call noteBegun as soon as
// it has begun.
func (t *Turns) RunRequest(ctx context.Context, run func(noteBegun func()) error) error {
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
func (t *Turns) awaitTurn(ctx context.Context) (*Place, error) {
	queuedAt := time.Now()
	place := t.queue.join()
	select {
	case <-place.Ready():
		if place.isDismissed { // those who ask SQLite together also retry together, and only one of them wins each time
			_ = timing.Sleep(ctx, rand.N(longestSleep))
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

// Tx is a transaction that holds the write lock.
type Tx interface {
	Rollback() error
}

// BeginFunc begins a transaction. Its caller must call release after the transaction ends.
type BeginFunc func() (tx Tx, release func(), err error)

// BeginHandler begins a handler's transaction in its turn. Call end after the transaction has ended.
//
// It keeps retrying after the busy timeout, so that a backlog in another process doesn't cost the event an attempt.
func (t *Turns) BeginHandler(ctx context.Context, begin BeginFunc) (end func(), err error) {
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
func (t *Turns) tryLock(ctx context.Context, begin BeginFunc) (end func(), err error) {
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
		_ = timing.Sleep(ctx, RetryDelay) // the next turn notices a cancelled ctx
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
