package dbpool

import (
	"cmp"
	"context"
	"database/sql"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A store calls Begin around each transaction of a handler. Every slot that Begin takes must be freed exactly once: by the function that it returns,
// or by Begin itself if it fails (TestTimeoutsAndFailuresLoseNoSlot). The reports about waits, in advice.go, never change who gets a slot.

// Handler says where the waits of a handler are reported.
type Handler struct {
	Logger *slog.Logger
	Meter  *Meter
	// BeginQueueing stops the clock of HandlerTimeout until end is called. It may be nil.
	BeginQueueing func() (end func())
	// Guard keeps a handler that misuses its transaction from being retried. It may be nil.
	Guard func(pool *sql.DB, run GuardedFunc) error
}

func (h Handler) beginQueueing() (end func()) {
	if h.BeginQueueing == nil {
		return func() {}
	}
	return h.BeginQueueing()
}

// Limiter is a semaphore for the transactions of handlers on one pool. It has one slot fewer than the pool has connections, but at least one.
// Handlers get their slots in the order in which they came.
type Limiter struct {
	mu        sync.Mutex
	poolSize  int             // as Pool.Size; that of database/sql can change
	active    int             // how many slots are taken
	waiting   []chan struct{} // each is closed when its handler has got a slot
	grantedAt time.Time       // when a handler has last got a slot
	advisor   advisor

	turns atomic.Pointer[turns] // nil unless the database is SQLite
}

// Begin waits for a slot, and then calls beginTx, which takes a connection. If Begin returns no error, call release after the transaction has
// ended. DescribePool returns the present state of the pool.
func (l *Limiter) Begin(ctx context.Context, h Handler, describePool func() Pool, beginTx func() error) (release func(), err error) {
	pool := describePool()
	if granted, mustWait := l.requestSlot(pool); mustWait {
		if err := l.awaitSlot(ctx, h, describePool, granted); err != nil {
			return nil, err
		}
		pool = describePool()
	}
	defer func() {
		if release == nil { // beginTx has failed or panicked
			l.freeSlot()
		}
	}()
	if pool.isFull() { // otherwise a slow beginTx means a slow database, which HandlerTimeout must catch
		defer h.beginQueueing()()
	}
	askedAt := time.Now()
	err = beginTx()
	if pool.isFull() { // other code uses the pool, too, so beginTx has waited in spite of the slot
		l.reportWait(ctx, h, pool, askedAt)
	}
	if err != nil {
		return nil, cmp.Or(describePool().ExplainTimeout(ctx), err)
	}
	beganAt := time.Now()
	return func() {
		l.freeSlot()
		h.Meter.addWork(time.Since(beganAt))
	}, nil
}

// IsExhausted reports whether handlers have all slots. The watcher of sqlitestore then takes no connection.
func (l *Limiter) IsExhausted() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.hasFreeSlot()
}

// hasFreeSlot is always true for a pool without a limit. The caller holds the lock.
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
	l.grantSlots() // if the pool has grown, the handlers that wait go first
	if l.hasFreeSlot() {
		l.active++
		l.grantedAt = time.Now()
		return nil, false
	}
	granted = make(chan struct{})
	l.waiting = append(l.waiting, granted)
	return granted, true
}

// awaitSlot also reports the wait while it lasts, so that the warning does not depend on its end. If it returns an error, the caller has no slot.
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
	l.active-- // the handler has just got its slot, and no longer needs it
	l.grantSlots()
}

func (l *Limiter) freeSlot() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.active--
	l.grantSlots()
}

// grantSlots gives the free slots to the handlers that wait. The caller holds the lock.
func (l *Limiter) grantSlots() {
	for len(l.waiting) > 0 && l.hasFreeSlot() {
		close(l.waiting[0])
		l.waiting = l.waiting[1:]
		l.active++
		l.grantedAt = time.Now()
	}
}
