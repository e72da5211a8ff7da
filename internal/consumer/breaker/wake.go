package breaker

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// Deferred events may wait for half an hour, and a success does not say which of them work again. So it wakes all, and
// those whose circuit is still open are deferred again. Such a pass loads the store, so the next one must wait, the
// longer the more events there are.

const (
	// maxWakeTime limits one call, on top of the time for a pass. A repeated call would wake the same events again.
	maxWakeTime = time.Minute
	// warnAtFailure says which failure in a row is logged, so that a store that is briefly away causes no warning.
	warnAtFailure = 5
)

// waker has what is to be woken. A call may take seconds, so it has a goroutine of its own. At most one runs.
type waker struct {
	wantsAll   bool
	nextCallAt time.Time
	isCalling  bool

	running  sync.WaitGroup
	cancel   context.CancelFunc // of the last call; nil before the first
	failures int                // in a row; only the running call uses it
}

// stop ends the running call, and waits for it.
func (w *waker) stop() {
	if w.cancel != nil {
		w.cancel()
	}
	w.running.Wait()
}

func (w *waker) isBusy() bool { return w.wantsAll || w.isCalling }

// requestPass has all deferred events woken once the next pass is due. The caller holds the lock.
func (w *waker) requestPass() { w.wantsAll = true }

// noteWoken notes that a fetch has brought a woken event. If this process has no recent or planned pass, it counts
// as the pass of another one. The caller holds the lock.
func (b *Breaker) noteWoken(now time.Time) {
	if b.backlog.isPassDue(now) && !b.waker.wantsAll {
		b.backlog.beginPass(now)
	}
}

// wakeIfDue starts a call that makes deferred events due. The caller holds the lock.
func (b *Breaker) wakeIfDue(ctx context.Context, now time.Time) {
	w := &b.waker
	if !w.wantsAll || w.isCalling || now.Before(w.nextCallAt) || !b.backlog.isPassDue(now) {
		return
	}
	w.wantsAll = false
	b.backlog.beginPass(now)
	if !b.config.CanWake { // the events come when their delay is over
		return
	}
	w.isCalling = true
	ctx, cancel := context.WithTimeout(ctx, maxWakeTime+b.backlog.timePerPass())
	w.cancel = cancel
	w.running.Go(func() {
		defer cancel()
		b.wakeEvents(ctx)
	})
}

func (b *Breaker) wakeEvents(ctx context.Context) {
	_, err := b.config.Owner.Repair(ctx, store.RepairRequest{Action: store.Wake})
	b.logWake(ctx, err)
	timing.TrySend(b.config.Events)
	b.mu.Lock()
	defer b.mu.Unlock()
	w := &b.waker
	w.isCalling = false
	w.nextCallAt = time.Now().Add(stepInterval)
	if errkind.IsTemporary(err) { // a refusal would only be repeated
		w.requestPass()
		b.backlog.passBegan = time.Time{}
	}
}

// logWake warns once if the calls keep failing. A refusal is not repeated, so it is logged at once.
func (b *Breaker) logWake(ctx context.Context, err error) {
	isStopping := errors.Is(ctx.Err(), context.Canceled)
	if err == nil || isStopping {
		b.waker.failures = 0
		return
	}
	b.waker.failures++
	failures := b.waker.failures
	isRefusedAtOnce := failures == 1 && !errkind.IsTemporary(err)
	if failures == warnAtFailure || isRefusedAtOnce {
		b.config.Logger.WarnContext(ctx, "cannot wake deferred events, so they will be delivered when their delay expires", "error", err)
	}
}
