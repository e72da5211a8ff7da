package writelock

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/internal/sqliteerr"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// request runs a queued transaction of the application.
func (l *writeLock) request(ctx context.Context, pool *Turns, work func()) error {
	return pool.RunRequest(ctx, func(noteBegun func()) error {
		if _, err := l.begin(); err != nil {
			return err
		}
		noteBegun()
		defer l.isTaken.Store(false)
		work()
		return nil
	})
}

// Handlers and requests commit, panic and give up at random. Nobody may find the lock taken, which would mean sleeping,
// and a request may wait for at most one handler.
func TestQueuedTransactionsNeverSleepForTheLock(t *testing.T) {
	t.Parallel()
	seed := tier.Seed(t)
	synctest.Test(t, func(t *testing.T) {
		var lock writeLock
		var handled atomic.Int64
		pool := NewTurns()
		runOne := func(random *rand.Rand, isHandler bool) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(random.IntN(400))*time.Millisecond)
			defer cancel()
			work := time.Duration(1+random.IntN(20)) * time.Millisecond
			var err error
			if isHandler {
				err = lock.handle(ctx, pool, work)
				if err == nil {
					handled.Add(1)
				}
			} else {
				defer func() { _ = recover() }()
				handledBefore := handled.Load()
				err = lock.request(ctx, pool, func() {
					time.Sleep(work)
					// The handler that was finishing as the request arrived may not have been counted yet.
					if handled.Load()-handledBefore > 2 {
						t.Errorf("a request has waited for %d handlers", handled.Load()-handledBefore)
					}
					if random.IntN(10) == 0 {
						panic("a bug")
					}
				})
			}
			if err != nil && !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a transaction returned %v", err)
			}
		}
		var running sync.WaitGroup
		for i := range uint64(16) {
			running.Go(func() {
				random := rand.New(rand.NewPCG(seed, i))
				for range 200 {
					runOne(random, i%2 == 0)
				}
			})
		}
		running.Wait()
		if lock.sleeps.Load() > 0 || handled.Load() == 0 || len(pool.queue.places) > 0 || len(pool.handler) > 0 {
			t.Errorf("%d sleeps, %d handlers; %d places and %d handlers are left",
				lock.sleeps.Load(), handled.Load(), len(pool.queue.places), len(pool.handler))
		}
	})
}

func TestBusyRequestsLeaveTheLockToOthers(t *testing.T) {
	t.Parallel()
	for _, processes := range []int{1, 3} {
		for _, work := range []time.Duration{3 * time.Millisecond, 10 * time.Millisecond, 80 * time.Millisecond} {
			t.Run(fmt.Sprint(processes, " processes, ", work), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					queued := writeBesideRequests(t, processes, work, true)
					plain := writeBesideRequests(t, processes, work, false)
					t.Logf("with the queue: %+v; without: %+v", queued, plain)
					tolerance := plain.requests / 100 // SQLite has no queue, so chance decides between processes
					if queued.failedStatements+queued.failedRequests > plain.failedStatements+plain.failedRequests+tolerance {
						t.Error("more writes have failed with the queue")
					}
					if processes == 1 && queued.failedStatements+queued.failedRequests > 0 {
						t.Error("writes have failed although the queue leaves gaps")
					}
					if queued.requests < plain.requests*3/4 {
						t.Error("the gaps cost more than a quarter of the time")
					}
				})
			})
		}
	}
}

// Occasional statements get through in the gaps, so the rests stay short. Long rests would cost a sixth of the requests.
func TestRestsAreShortWhileNobodyElseWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		queued := writeBesideRequests(t, 1, 3*time.Millisecond, true)
		plain := writeBesideRequests(t, 1, 3*time.Millisecond, false)
		if queued.requests < plain.requests*9/10 {
			t.Errorf("%d requests with the queue, and %d without", queued.requests, plain.requests)
		}
	})
}

// These writes are too frequent or too slow to get through in the gaps alone. Those that come every 100 ms also wake up
// together, so that only one of them wins each time.
func TestFrequentWritesGetTheLockBesideRequests(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, outside := range []struct{ every, work time.Duration }{{100 * ms, 20 * ms}, {20 * ms, 5 * ms}} {
		t.Run(fmt.Sprint(outside.work, " every ", outside.every), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				const writes = 2000
				failed := writeBesideBusyClients(t, writes, outside.every, outside.work)
				if failed > writes/100 { // SQLite has no queue, so a few lose by chance
					t.Errorf("%d of %d writes failed, want at most 1%%", failed, writes)
				}
			})
		})
	}
}

// writeBesideBusyClients returns how many of the writes outside the queue have failed.
func writeBesideBusyClients(t *testing.T, writes int, every, work time.Duration) int64 {
	t.Helper()
	seed := tier.Seed(t)
	var lock writeLock
	var clients, writers sync.WaitGroup
	var failed atomic.Int64
	pool := NewTurns()
	ctx, stop := context.WithCancel(t.Context())
	for client := range uint64(8) {
		random := rand.New(rand.NewPCG(seed, client))
		request := func() { time.Sleep(time.Duration(random.Int64N(int64(20 * time.Millisecond)))) }
		clients.Go(func() {
			for ctx.Err() == nil {
				_ = lock.request(ctx, pool, request)
			}
		})
	}
	random := rand.New(rand.NewPCG(seed, seed))
	for range writes {
		time.Sleep(every + time.Duration(random.Int64N(int64(time.Millisecond))))
		writers.Go(func() {
			if _, err := lock.begin(); err != nil {
				failed.Add(1)
				return
			}
			time.Sleep(work)
			_ = lock.Commit()
		})
	}
	writers.Wait()
	stop()
	clients.Wait()
	return failed.Load()
}

type writeCounts struct{ requests, failedRequests, failedStatements int64 }

// writeBesideRequests runs regular statements for a minute, while each process has eight clients sending requests.
func writeBesideRequests(t *testing.T, processes int, work time.Duration, isQueued bool) writeCounts {
	t.Helper()
	var lock writeLock
	var running sync.WaitGroup
	var requests, failedRequests, failedStatements atomic.Int64
	write := func(duration time.Duration) error {
		if _, err := lock.begin(); err != nil {
			return err
		}
		time.Sleep(duration)
		return lock.Commit()
	}
	end := time.Now().Add(time.Minute)
	for range processes {
		pool := NewTurns()
		request := func() error { return write(work) }
		if isQueued {
			request = func() error { return lock.request(t.Context(), pool, func() { time.Sleep(work) }) }
		}
		for range 8 {
			running.Go(func() {
				for time.Now().Before(end) {
					if request() == nil {
						requests.Add(1)
					} else {
						failedRequests.Add(1)
					}
					time.Sleep(rand.N(2 * work))
				}
			})
		}
	}
	for time.Now().Before(end) {
		time.Sleep(writeEvery)
		running.Go(func() {
			if write(time.Millisecond) != nil {
				failedStatements.Add(1)
			}
		})
	}
	running.Wait()
	return writeCounts{requests.Load(), failedRequests.Load(), failedStatements.Load()}
}

// However many requests are waiting for a transaction that hangs, each fails soon after its own busy timeout.
func TestHangingTransactionEndsItsTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const limit = 5*time.Second + 2*longestSleep + longestHold
		var lock writeLock
		pool := NewTurns()
		expectBusy := func() {
			start := time.Now()
			err := lock.request(t.Context(), pool, func() {})
			if !sqliteerr.IsLocked(err) || time.Since(start) > limit {
				t.Errorf("a request returned %v after %v, want SQLITE_BUSY within %v", err, time.Since(start), limit)
			}
		}
		err := lock.request(t.Context(), pool, func() {
			var running sync.WaitGroup
			for range 200 {
				running.Go(expectBusy)
				time.Sleep(10 * time.Millisecond)
			}
			running.Wait()
		})
		if err = errors.Join(err, lock.request(t.Context(), pool, func() {})); err != nil {
			t.Error(err)
		}
	})
}

// Requests that a long transaction has sent to SQLite must not lose against the queue, which resumes afterwards.
func TestRequestsSurviveLongTransactions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var lock writeLock
		var running sync.WaitGroup
		pool := NewTurns()
		for client := range 40 {
			running.Go(func() {
				for round := range 200 {
					work := time.Millisecond
					if client == 0 && round == 20 {
						work = longestHold * 3 / 2
					}
					if err := lock.request(t.Context(), pool, func() { time.Sleep(work) }); err != nil {
						t.Error(err)
					}
				}
			})
		}
		running.Wait()
	})
}

func TestLightRequestsAreNotDelayed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const work = 4 * time.Millisecond
		var lock writeLock
		pool := NewTurns()
		for range 100 {
			start := time.Now()
			var burst sync.WaitGroup
			for range 5 {
				burst.Go(func() {
					if err := lock.request(t.Context(), pool, func() { time.Sleep(work) }); err != nil {
						t.Error(err)
					}
				})
			}
			burst.Wait()
			if time.Since(start) != 5*work {
				t.Fatalf("five requests took %v, want %v", time.Since(start), 5*work)
			}
			time.Sleep(30 * time.Millisecond)
		}
	})
}
