package storeparts

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo/store"
)

// fakeOutbox numbers its events from 1. A step moves up to ten of them.
type fakeOutbox struct {
	*Mover
	committed, moved, steps atomic.Int64
	isBroken                atomic.Bool
	duringStep              func()
}

var errBroken = errors.New("broken")

func newFakeOutbox(t *testing.T) *fakeOutbox {
	t.Helper()
	o, life, hub := new(fakeOutbox), new(Lifetime), new(Hub)
	hub.Watch()
	t.Cleanup(func() { life.Close() })
	o.Mover = NewMover(life, hub, func(context.Context, bool) (Moved, error) {
		o.steps.Add(1)
		newest, before := o.committed.Load(), o.moved.Load()
		if o.duringStep != nil {
			o.duringStep()
		}
		switch {
		case o.isBroken.Load():
			return Moved{}, errBroken
		case newest == before:
			return Moved{}, nil
		}
		o.moved.Store(min(newest, before+10))
		return Moved{Last: o.moved.Load(), Newest: newest}, nil
	})
	return o
}

func TestMoverBatchesABusyStreamAndThenRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOutbox(t)
		commit := func(pause time.Duration) (waiting int64) {
			o.committed.Add(1)
			o.Hint()
			synctest.Wait()
			defer time.Sleep(pause)
			return o.committed.Load() - o.moved.Load()
		}
		for range 20 {
			if commit(100*time.Millisecond) > 0 {
				t.Fatal("an event of a quiet stream has to wait")
			}
		}
		o.steps.Store(0)
		for range 330 {
			if waiting := commit(3 * time.Millisecond); waiting > 7 {
				t.Fatalf("%d events wait, which are more than arrive in 20ms", waiting)
			}
		}
		if steps := o.steps.Load(); steps > 60 {
			t.Errorf("%d steps in a second", steps)
		}
		time.Sleep(300 * time.Millisecond)
		o.committed.Add(1) // a long transaction, whose hint came before its commit
		time.Sleep(3 * time.Second)
		steps := o.steps.Load()
		time.Sleep(time.Hour)
		if o.moved.Load() != o.committed.Load() || o.steps.Load() != steps {
			t.Errorf("moved %d of %d events; %d steps while idle", o.moved.Load(), o.committed.Load(), o.steps.Load()-steps)
		}
	})
}

func TestMoveAllEndsAlthoughWritersAreFaster(t *testing.T) {
	t.Parallel()
	o := newFakeOutbox(t)
	o.committed.Store(35)
	o.duringStep = func() { o.committed.Add(100) }
	if err := o.MoveAll(t.Context()); err != nil || o.moved.Load() != 40 {
		t.Errorf("moved %d events, %v; want 40", o.moved.Load(), err)
	}
}

func TestFetchGetsTheErrorOfAMover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOutbox(t)
		o.isBroken.Store(true)
		o.Hint()
		synctest.Wait()
		if _, err := o.MoveForRead(store.AllowPending(t.Context())); !errors.Is(err, errBroken) {
			t.Errorf("got %v", err)
		}
	})
}
