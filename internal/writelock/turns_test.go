package writelock

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// writeLock models SQLite's write lock with a busy timeout of five seconds, so that the tests can use simulated time.
type writeLock struct {
	isTaken atomic.Bool
	sleeps  atomic.Int64
}

type busyError struct{}

func (busyError) Error() string { return "database is locked" }
func (busyError) Code() int     { return 5 }

func (l *writeLock) begin() (*writeLock, error) {
	start := time.Now()
	for delay := time.Millisecond; l.isTaken.Swap(true); delay = min(2*delay, 100*time.Millisecond) {
		if time.Since(start) > 5*time.Second {
			return nil, busyError{}
		}
		l.sleeps.Add(1)
		time.Sleep(delay)
	}
	return l, nil
}

func (l *writeLock) Commit() error   { l.isTaken.Store(false); return nil }
func (l *writeLock) Rollback() error { return l.Commit() }

// handle runs a handler that keeps the lock for the given time.
func (l *writeLock) handle(ctx context.Context, pool *Turns, work time.Duration) error {
	end, err := pool.BeginHandler(ctx, func() (Tx, func(), error) {
		tx, err := l.begin()
		return tx, func() {}, err
	})
	if err != nil {
		return err
	}
	defer end()
	time.Sleep(work)
	return l.Commit()
}

func TestBacklogLeavesTheLockToTheApplication(t *testing.T) {
	t.Parallel()
	for _, processes := range []int{1, 3} {
		for _, work := range []time.Duration{7 * time.Millisecond, 80 * time.Millisecond, 450 * time.Millisecond} {
			t.Run(fmt.Sprint(processes, " processes, ", work), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					if failed := writeDuringBacklog(t, time.Minute, processes, work, time.Millisecond); failed > 0 {
						t.Errorf("%d of the application's writes failed", failed)
					}
				})
			})
		}
	}
}

// These writes need more of the lock than the regular gaps provide. They also compete with each other in a gap, and
// because SQLite has no queue, a few of them lose every time.
func TestGapsGrowForSlowWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const writes = 3000
		if failed := writeDuringBacklog(t, writes*writeEvery, 1, 80*time.Millisecond, 40*time.Millisecond); failed > writes/100 {
			t.Errorf("%d of %d writes failed, want at most 1%%", failed, writes)
		}
	})
}

const writeEvery = 173 * time.Millisecond

// writeDuringBacklog checks the progress of the handlers, and returns how many of the application's writes failed.
func writeDuringBacklog(t *testing.T, duration time.Duration, processes int, work, write time.Duration) int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), duration)
	defer cancel()
	var lock writeLock
	var running sync.WaitGroup
	handled := make([]atomic.Int64, processes)
	for p := range processes {
		pool := NewTurns()
		for range 10 {
			running.Go(func() {
				for ctx.Err() == nil {
					if err := lock.handle(ctx, pool, work); err == nil {
						handled[p].Add(1)
					} else if ctx.Err() == nil {
						t.Errorf("a handler failed: %v", err)
					}
				}
			})
		}
	}
	var failed atomic.Int64
	for ctx.Err() == nil {
		time.Sleep(writeEvery)
		running.Go(func() {
			if _, err := lock.begin(); err != nil {
				failed.Add(1)
				return
			}
			time.Sleep(write)
			_ = lock.Commit()
		})
	}
	running.Wait()
	var worked time.Duration
	for p := range handled {
		worked += time.Duration(handled[p].Load()) * work
		if n := handled[p].Load(); n < 2 {
			t.Errorf("process %d handled only %d events", p, n)
		}
	}
	writes := int64(duration / writeEvery)
	available := duration - time.Duration(writes)*write
	if worked < available*3/4 {
		t.Errorf("the handlers worked for %v of %v, want at least three quarters", worked, available)
	}
	return failed.Load()
}

func TestLightLoadHasNoGaps(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const work = 4 * time.Millisecond
		var lock writeLock
		pool := NewTurns()
		for range 500 {
			start := time.Now()
			if err := lock.handle(t.Context(), pool, work); err != nil || time.Since(start) != work {
				t.Fatalf("a handler returned %v after %v, want nil after %v", err, time.Since(start), work)
			}
			time.Sleep(6 * time.Millisecond)
		}
	})
}

func TestHandlersWaitForTheLockUntilCancelled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var lock writeLock
		lock.isTaken.Store(true)
		pool := NewTurns()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		var running sync.WaitGroup
		for range 2 { // one waits for the lock, and one for its turn
			running.Go(func() {
				if err := lock.handle(ctx, pool, 0); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("a handler returned %v, want the context's error", err)
				}
			})
		}
		running.Wait()
		lock.isTaken.Store(false)
		if err := lock.handle(t.Context(), pool, 0); err != nil {
			t.Errorf("after the lock was released, a handler returned %v", err)
		}
	})
}
