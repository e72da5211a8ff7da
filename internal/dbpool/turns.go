package dbpool

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo/internal/sqliteerr"
)

// SQLite has one write lock and no queue for it. A connection that finds the lock taken sleeps for up to 100 ms and
// tries again, until its busy timeout runs out. Handlers that work through a backlog retake the lock within
// microseconds, so the application's writes would almost never find it free, and would fail with SQLITE_BUSY.
//
// The handlers on a SQLite pool therefore queue here, and while they are busy they leave regular gaps that are longer
// than SQLite's longest sleep. The gaps follow the wall clock, so that all processes on the machine leave the same
// ones.

const (
	// longestSleep is the longest pause between two attempts of SQLite's busy handler.
	longestSleep = 100 * time.Millisecond
	// One gap per period costs a backlog less than a fifth of its speed, and gives a write six chances within the usual
	// busy timeout of five seconds.
	gap    = 150 * time.Millisecond
	period = 800 * time.Millisecond
	// maxExtensions is how many times a gap can be extended while the application is still writing.
	maxExtensions = 4
	// retryDelay is the wait after SQLITE_BUSY. A BEGIN that takes longer has probably waited for the lock.
	retryDelay = 5 * time.Millisecond
)

// SingleWriter marks a store whose database needs [TakeTurns].
type SingleWriter interface {
	SingleWriter()
}

// TakeTurns makes the handlers on a SQLite pool take turns from now on.
func TakeTurns(db *sql.DB) {
	limiter := LimiterOf(db)
	if limiter.turns.Load() == nil {
		limiter.turns.CompareAndSwap(nil, &turns{current: make(chan struct{}, 1)})
	}
}

// turns is the queue of handlers on one pool. Waiting here is not reported, because a larger pool would not help.
type turns struct {
	current chan struct{} // full while a handler has its turn; guards the fields below

	periodStart time.Time
	busy        time.Duration // how long handlers have held or awaited the lock in this period
	busyUntil   time.Time
}

// The caller of a beginFunc must call release after the transaction ends.
type beginFunc func() (tx Tx, release func(), err error)

// begin waits for the handler's turn, and then calls beginTx. Call end after the transaction has ended.
func (t *turns) begin(ctx context.Context, h Handler, beginTx beginFunc) (end func(), err error) {
	defer h.beginQueueing()()
	select {
	case t.current <- struct{}{}:
	case <-ctx.Done():
		return nil, newLockWaitError(ctx)
	}
	defer func() {
		if end == nil { // beginTx failed or panicked
			<-t.current
		}
	}()
	release, err := t.takeLock(ctx, beginTx)
	if err != nil {
		return nil, err
	}
	beganAt := time.Now()
	return func() {
		t.addBusyTime(beganAt)
		release()
		<-t.current
	}, nil
}

// takeLock begins a transaction outside a gap. It keeps retrying after the busy timeout, so that a backlog in another
// process doesn't cost the event an attempt.
func (t *turns) takeLock(ctx context.Context, begin beginFunc) (func(), error) {
	extensionsLeft := 0
	for ctx.Err() == nil {
		if t.startPeriod() {
			t.leaveGap(ctx, gap-time.Since(t.busyUntil))
			extensionsLeft = maxExtensions
		}
		askedAt := time.Now()
		tx, release, err := begin()
		if sqliteerr.IsLocked(err) {
			sleep(ctx, retryDelay)
			t.addBusyTime(askedAt)
			continue
		}
		t.addBusyTime(askedAt)
		if err != nil || time.Since(askedAt) < retryDelay {
			return release, err
		}
		length := longestSleep
		switch {
		case t.startPeriod(): // the lock became free because another process is leaving a gap
			length -= rand.N(length / 2) // gives each process a chance to be the first one back
		case extensionsLeft > 0: // the application was still writing when the gap ended
			extensionsLeft--
		default:
			return release, nil
		}
		_ = tx.Rollback() // the transaction is empty
		release()
		t.leaveGap(ctx, length)
	}
	return nil, newLockWaitError(ctx)
}

// leaveGap sleeps, and counts half of that as busy time so that a long gap does not make a backlog look like a light
// load.
func (t *turns) leaveGap(ctx context.Context, length time.Duration) {
	start := time.Now()
	sleep(ctx, length)
	t.busy += time.Since(start) / 2
}

// startPeriod advances to the current wall-clock period, and reports whether it must start with a gap. No gap is needed
// if the handlers left the lock free for half of the previous period, so a light load is never delayed.
func (t *turns) startPeriod() (needsGap bool) {
	start := time.Now().Truncate(period)
	if start.Equal(t.periodStart) {
		return false
	}
	needsGap = t.busy > period/2
	t.periodStart = start
	t.busy = 0
	return needsGap
}

func (t *turns) addBusyTime(since time.Time) {
	t.busyUntil = time.Now()
	t.busy += t.busyUntil.Sub(since)
}

func newLockWaitError(ctx context.Context) error {
	return fmt.Errorf("the handler was still waiting for SQLite's write lock; keep all transactions short: %w", ctx.Err())
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
