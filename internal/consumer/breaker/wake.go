package breaker

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// Deferred events may be delayed by half an hour, and a success doesn't tell us which of them would work now. The
// breaker therefore wakes them all (makes them due), and defers again those whose circuit is still open. Because such a
// "pass" loads the store, the time between passes grows with the backlog. A circuit that has recovered doesn't
// wait for that, because the backlog may belong to a key that stays down.

const (
	// A wake-up times out after maxWakeTime plus timePerPass. The limit is generous because a retry would wake the same
	// events again.
	maxWakeTime = time.Minute
	// Wake-ups must fail warnAtFailure times in a row before we log it, so that a brief outage causes no warning.
	warnAtFailure = 5
	// A circuit that keeps opening and closing skips the wait only once in the time of passesPerEarlyWake passes.
	passesPerEarlyWake = 10
)

// waker runs one wake-up at a time, in its own goroutine because the store call may take seconds.
type waker struct {
	wantsAll   bool
	keys       []string // recovered keys, whose events are woken ahead of the pass
	nextCallAt time.Time
	isCalling  bool

	running  sync.WaitGroup
	cancel   context.CancelFunc // cancels the latest call; nil before the first
	failures int                // consecutive failed calls; only the running call uses it
}

func (w *waker) stop() {
	if w.cancel != nil {
		w.cancel()
	}
	w.running.Wait()
}

func (w *waker) isBusy() bool { return w.wantsAll || w.isCalling }

// requestPass asks for all deferred events to be woken when the next pass is due. The caller holds the lock.
func (w *waker) requestPass() { w.wantsAll = true }

// noteWoken records that a fetch returned a woken event. If this process has neither made nor planned a pass recently,
// another process made one, so we postpone our next pass. That process has had a success, so if everything fails here,
// we also leave the woken events to it instead of deferring them again. The caller holds the lock.
func (b *Breaker) noteWoken(now time.Time) {
	if b.backlog.isPassDue(now) && !b.waker.wantsAll {
		b.backlog.beginPass(now)
		if b.backlog.polled.Peers > 0 && !b.circuits.HasProof() {
			b.backlog.othersWorkedAt = now
		}
	}
}

// noteRecovery plans the wake-up for a circuit that has improved. The store can wake events by key but not by type, so
// any other circuit brings the next pass forward. The caller holds the lock.
func (b *Breaker) noteRecovery(c *circuits.Circuit, now time.Time) {
	w := &b.waker
	w.requestPass()
	if !c.TakeEarlyWake(passesPerEarlyWake*b.backlog.timePerPass(), now) {
		return
	}
	if c.Field == circuits.Key && len(w.keys) < store.MaxBatch {
		w.keys = append(w.keys, c.Value)
	} else {
		b.backlog.passBegan = time.Time{}
	}
}

// wakeIfDue must be called with the lock held.
func (b *Breaker) wakeIfDue(ctx context.Context, now time.Time) {
	w := &b.waker
	if !w.wantsAll || w.isCalling || now.Before(w.nextCallAt) {
		return
	}
	keys := w.keys
	w.keys = nil
	switch {
	case b.backlog.isPassDue(now):
		keys = nil
		w.wantsAll = false
		b.backlog.beginPass(now)
	case len(keys) == 0:
		return
	}
	if !b.config.CanWake { // the events have to wait out their delays
		return
	}
	w.isCalling = true
	ctx, cancel := context.WithTimeout(ctx, maxWakeTime+b.backlog.timePerPass())
	w.cancel = cancel
	w.running.Go(func() {
		defer cancel()
		b.wakeEvents(ctx, keys)
	})
}

// wakeEvents wakes the deferred events with these keys, or all deferred events if there are no keys.
func (b *Breaker) wakeEvents(ctx context.Context, keys []string) {
	_, err := b.config.Owner.Repair(ctx, store.RepairRequest{Action: store.Wake, Keys: keys})
	b.logWake(ctx, err)
	timing.TrySend(b.config.Events)
	b.mu.Lock()
	defer b.mu.Unlock()
	w := &b.waker
	w.isCalling = false
	w.nextCallAt = time.Now().Add(stepInterval)
	if errkind.IsTemporary(err) { // any other error would only recur
		w.requestPass()
		b.backlog.passBegan = time.Time{}
	}
}

// logWake warns once if wake-ups keep failing. A permanent error isn't retried, so it is logged at once.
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
