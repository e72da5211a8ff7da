package dbpool

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/writelock"
)

// Every slot that Begin takes must be freed exactly once, either by the function that it returns or by Begin itself if
// it fails (TestTimeoutsAndFailuresLoseNoSlot). The wait reports in advice.go never affect who gets a slot.

// Handler connects a handler's transaction to its consumer.
type Handler struct {
	Logger *slog.Logger
	Meter  *Meter
	// BeginQueueing pauses the HandlerTimeout clock until end is called. It may be nil.
	BeginQueueing func() (end func())
	// AfterAbandon arranges to call f if the consumer stops waiting for the handler, like context.AfterFunc. It may be nil.
	AfterAbandon func(f func()) (stop func() bool)
	TxRecords    []*TxRecord // one for each event in the transaction
	Store        any         // see [OpenTx]
}

func (h Handler) beginQueueing() (end func()) {
	if h.BeginQueueing == nil {
		return func() {}
	}
	return h.BeginQueueing()
}

// EndOnAbandon arranges to end the transaction of a handler that hangs, so that it doesn't keep others from the pool.
// If the consumer abandons the handler, another goroutine calls abort and then release. When the handler returns, call
// end instead of release.
func (h Handler) EndOnAbandon(abort, release func()) (end func()) {
	if h.AfterAbandon == nil {
		return release
	}
	released := make(chan struct{})
	stop := h.AfterAbandon(func() {
		defer close(released)
		defer release()
		abort()
	})
	return func() {
		if stop() {
			release()
			return
		}
		<-released
	}
}

// Limiter is a FIFO semaphore for the handlers' transactions on one pool. It has one slot fewer than the pool has
// connections, but at least one.
type Limiter struct {
	mu        sync.Mutex
	poolSize  int             // the latest Pool.Size, which can change at run time
	active    int             // slots in use
	waiting   []chan struct{} // each is closed when its handler is granted a slot
	grantedAt time.Time       // when a slot was last granted
	advisor   advisor

	refusalLoggedAt time.Time

	refusals refusals
	turns    atomic.Pointer[writelock.Turns] // nil unless the database is SQLite
}

// Begin waits for a slot and then calls beginTx, which takes a connection. If Begin succeeds, call release after the
// transaction has ended.
func (l *Limiter) Begin(ctx context.Context, h Handler, describePool func() Pool, beginTx func() error) (release func(), err error) {
	if err := h.checkNotNested(l); err != nil {
		return nil, err
	}
	pool := describePool()
	if granted, mustWait := l.requestSlot(pool); mustWait {
		if err := waitToBegin(ctx, func() error { return l.awaitSlot(ctx, h, describePool, granted) }); err != nil {
			return nil, err
		}
		pool = describePool()
	}
	defer func() {
		if release == nil { // beginTx failed or panicked
			l.freeSlot()
		}
	}()
	// Pause HandlerTimeout only if the pool is full. Otherwise a slow beginTx means a slow database, which the timeout
	// must catch.
	if pool.isFull() {
		defer h.beginQueueing()()
	}
	askedAt := time.Now()
	err = l.Connect(ctx, h, describePool, func() error {
		err := beginTx()
		if err != nil {
			return cmp.Or(describePool().ExplainTimeout(ctx), err)
		}
		return nil
	})
	// If the application's own queries had filled the pool, beginTx had to wait even though the handler has a slot.
	if pool.isFull() {
		l.reportWait(ctx, h, pool, askedAt)
	}
	if err != nil {
		return nil, err
	}
	beganAt := time.Now()
	endTx := h.recordTx(l)
	noteEnd := l.refusals.noteTx()
	return func() {
		noteEnd()
		endTx()
		l.freeSlot()
		h.Meter.addWork(time.Since(beganAt))
	}, nil
}

// IsExhausted reports whether all slots are taken, in which case sqlitestore's watcher gives up its connection.
func (l *Limiter) IsExhausted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.hasFreeSlot()
}

// hasFreeSlot requires the caller to hold mu.
func (l *Limiter) hasFreeSlot() bool {
	if l.poolSize == 0 {
		return true
	}
	return l.active < max(l.poolSize-1, 1)
}

// requestSlot takes a free slot. If there is none, the caller must wait until granted is closed.
func (l *Limiter) requestSlot(pool Pool) (granted chan struct{}, mustWait bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.poolSize = pool.Size
	l.grantSlots() // if the pool has grown, waiting handlers go first
	if l.hasFreeSlot() {
		l.active++
		l.grantedAt = time.Now()
		return nil, false
	}
	granted = make(chan struct{})
	l.waiting = append(l.waiting, granted)
	return granted, true
}

// awaitSlot reports the wait periodically, so that the warning appears even if the wait never ends. If it returns an
// error, the caller has no slot.
func (l *Limiter) awaitSlot(ctx context.Context, h Handler, describePool func() Pool, granted chan struct{}) error {
	defer h.beginQueueing()()
	tick := time.NewTicker(notableWait)
	defer tick.Stop()
	for {
		since := time.Now()
		select {
		case <-granted:
			l.reportWait(ctx, h, describePool(), since)
			return nil
		case <-tick.C:
			l.reportWait(ctx, h, describePool(), since)
		case <-ctx.Done():
			l.leaveQueue(granted)
			return describePool().newFullError(ctx)
		}
	}
}

func (l *Limiter) leaveQueue(granted chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.waiting, granted); i >= 0 {
		l.waiting = slices.Delete(l.waiting, i, i+1)
		return
	}
	l.active-- // the slot was granted just as the handler gave up
	l.grantSlots()
}

func (l *Limiter) freeSlot() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.active--
	l.grantSlots()
}

// grantSlots requires the caller to hold mu.
func (l *Limiter) grantSlots() {
	for len(l.waiting) > 0 && l.hasFreeSlot() {
		close(l.waiting[0])
		l.waiting = l.waiting[1:]
		l.active++
		l.grantedAt = time.Now()
	}
}
