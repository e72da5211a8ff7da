package storeparts

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/rheo-go/rheo/store"
)

// A step moves ten events, so the last step moves from one to ten.
func TestReadFindsEveryCommittedEvent(t *testing.T) {
	t.Parallel()
	for committed := range int64(23) {
		o := newFakeOutbox(t)
		o.committed.Store(committed)
		if again, err := o.MoveForRead(t.Context()); err != nil || !again || o.moved.Load() != committed {
			t.Errorf("moved %d of %d events; read again: %t, %v", o.moved.Load(), committed, again, err)
		}
	}
}

// A step that doesn't wait for another process moves nothing, which MoveAll would take for an empty table.
func TestMoveAllWaitsForAnotherProcess(t *testing.T) {
	t.Parallel()
	o := newFakeOutbox(t)
	o.committed.Store(3)
	step := o.step
	o.step = func(ctx context.Context, wait bool) (Moved, error) {
		if !wait {
			return Moved{IsBusy: true}, nil
		}
		return step(ctx, wait)
	}
	if err := o.MoveAll(t.Context()); err != nil || o.moved.Load() != 3 {
		t.Errorf("moved %d of 3 events, %v", o.moved.Load(), err)
	}
}

// The fetch moves one step itself and reads again. The rest of the backlog follows without a pause.
func TestFetchStartsMovingABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOutbox(t)
		o.committed.Store(45)
		again, err := o.MoveForRead(store.AllowPending(t.Context()))
		synctest.Wait()
		if err != nil || !again || o.moved.Load() != 45 {
			t.Errorf("moved %d of 45 events; read again: %t, %v", o.moved.Load(), again, err)
		}
	})
}
