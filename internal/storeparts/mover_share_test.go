package storeparts

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// The first step began before the other calls arrived, so it may have missed their events. The second serves them all.
func TestOneStepServesAllWaitingCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOutbox(t)
		proceed := make(chan struct{})
		o.duringStep = func() { <-proceed }
		var calls sync.WaitGroup
		for range 9 {
			own := o.committed.Add(1)
			calls.Go(func() {
				if err := o.MoveAll(t.Context()); err != nil || o.moved.Load() < own {
					t.Errorf("moved %d events, %v; want at least %d", o.moved.Load(), err, own)
				}
			})
			synctest.Wait()
		}
		close(proceed)
		calls.Wait()
		if steps := o.steps.Load(); steps != 2 {
			t.Errorf("%d steps, want 2", steps)
		}
	})
}

func TestCancelledStepFailsOnlyItsOwnCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOutbox(t)
		o.committed.Store(3)
		impatient, cancel := context.WithCancel(t.Context())
		step := o.step
		o.step = func(ctx context.Context, wait bool) (Moved, error) {
			if ctx == impatient {
				<-ctx.Done()
				return Moved{}, ctx.Err()
			}
			return step(ctx, wait)
		}
		o.stepLock.TryLock() // so that both calls are waiting when the first step begins
		var errImpatient, errPatient error
		var calls sync.WaitGroup
		calls.Go(func() { errImpatient = o.MoveAll(impatient) })
		synctest.Wait()
		calls.Go(func() { errPatient = o.MoveAll(t.Context()) })
		synctest.Wait()
		o.stepLock.Unlock()
		synctest.Wait()
		cancel()
		calls.Wait()
		if !errors.Is(errImpatient, context.Canceled) || errPatient != nil || o.moved.Load() != 3 {
			t.Errorf("moved %d of 3 events; the cancelled call got %v, the other %v", o.moved.Load(), errImpatient, errPatient)
		}
	})
}

// However commits, calls and failures interleave, a call that succeeds has moved what was committed before it.
func TestMoveAllCoversEarlierCommits(t *testing.T) {
	for seed := range uint64(50) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			o := newFakeOutbox(t)
			o.duringStep = func() { time.Sleep(5 * time.Millisecond) }
			var calls sync.WaitGroup
			for range 100 {
				committed := o.committed.Add(random.Int64N(8))
				o.isBroken.Store(random.IntN(10) == 0)
				calls.Go(func() {
					if err := o.MoveAll(t.Context()); err == nil && o.moved.Load() < committed {
						t.Errorf("seed %d: moved %d of %d events", seed, o.moved.Load(), committed)
					}
				})
				time.Sleep(time.Duration(random.IntN(8)) * time.Millisecond)
			}
			calls.Wait()
		})
	}
}
