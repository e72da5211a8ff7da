package writelock

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/timing"
)

// SQLite has one write lock and no queue for it. A connection that finds the lock taken sleeps for up to 100 ms and
// tries again, until its busy timeout runs out. Our queue retakes the lock within microseconds, so while it is busy,
// the writes outside it would almost never find the lock free, and would fail with SQLITE_BUSY.
//
// A busy queue therefore leaves regular gaps that are longer than SQLite's longest sleep. The gaps follow the wall
// clock, so that all processes on the machine leave the same ones.
//
// In a gap, the waiting writes collide with each other, so only a few get through. That is enough beside a backlog of
// handlers, but requests are busy when the rest of the application is too. While requests use the queue, it therefore
// also takes short rests (rests.go), and longer ones once it has had to wait for somebody else.

const (
	// longestSleep is the longest pause between two attempts of SQLite's busy handler.
	longestSleep = 100 * time.Millisecond
	// One gap per period costs a backlog less than a fifth of its speed, and gives a write six chances within the usual
	// busy timeout of five seconds.
	gap    = 150 * time.Millisecond
	period = 800 * time.Millisecond
	// maxExtensions is how many times a gap can be extended while the application is still writing.
	maxExtensions = 4
	// RetryDelay is the wait after SQLITE_BUSY. A BEGIN that takes longer has probably waited for the lock.
	RetryDelay = 5 * time.Millisecond
	// The rests leave the lock free just often enough to notice other writers, and then for a quarter of the time.
	workPerRestAlone  = 12
	workPerRestShared = 3
)

// gaps decides when a pool's handlers and requests must leave the lock free. The zero value is ready to use.
type gaps struct {
	mu             sync.Mutex
	periodStart    time.Time
	busy           time.Duration // how long they have held or awaited the lock in this period
	busyUntil      time.Time
	due            time.Duration // how long after busyUntil the next transaction may begin
	extensionsLeft int

	rests       Rests
	requestedAt time.Time // when a request last had its turn
	sharedAt    time.Time // when a BEGIN last had to wait for the lock
}

// findDelay returns how long a transaction that has been queueing since the given time must wait before it begins.
func (g *gaps) findDelay(queuedAt time.Time) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.busy += min(time.Since(queuedAt), time.Since(g.busyUntil)) // such a wait was for the store's writer
	if g.startPeriod() {
		g.due = gap
		g.extensionsLeft = maxExtensions
	}
	idle := time.Since(g.busyUntil)
	if idle >= g.due {
		g.due = 0
	}
	return max(g.due-idle, g.rests.Due(time.Now()))
}

// leave sleeps, and counts half of that as busy time so that a long gap does not make a backlog look like a light load.
func (g *gaps) leave(ctx context.Context, delay time.Duration) {
	start := time.Now()
	err := timing.Sleep(ctx, delay)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.busy += time.Since(start) / 2
	if err == nil { // otherwise the next transaction waits for the rest
		g.due = 0
	}
}

// noteBegin records a successful BEGIN, and reports whether it shows that others need the lock. If so, another gap is
// due as soon as this transaction ends.
func (g *gaps) noteBegin(askedAt time.Time) (isGapDue bool) {
	g.addBusyTime(askedAt)
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(askedAt) < RetryDelay {
		g.extensionsLeft = 0
		return false
	}
	g.sharedAt = time.Now()
	switch {
	case g.startPeriod(): // the lock became free because another process is leaving a gap
		// Coming back around the end of that gap leaves it to others, and gives each process a chance to be first.
		untilEnd := time.Until(g.periodStart.Add(gap))
		g.due = max(longestSleep, untilEnd+longestSleep/4) - rand.N(longestSleep/2)
	case g.extensionsLeft > 0: // the application was still writing when the gap ended
		g.due = longestSleep
		g.extensionsLeft--
	default:
		return false
	}
	return true
}

// noteRequest records that requests are using the queue.
func (g *gaps) noteRequest() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.requestedAt = time.Now()
}

// addRest records a transaction that has held the lock until now.
func (g *gaps) addRest(begunAt time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case begunAt.Sub(g.requestedAt) > period: // handlers alone leave only gaps
	case time.Since(g.sharedAt) < 3*period:
		g.rests.AddWork(begunAt, time.Now(), workPerRestShared)
	default:
		g.rests.AddWork(begunAt, time.Now(), workPerRestAlone)
	}
}

// startPeriod advances to the current wall-clock period, and reports whether it must start with a gap. No gap is needed
// if the lock was left free for half of the previous period, so a light load is never delayed. The caller must hold mu.
func (g *gaps) startPeriod() (needsGap bool) {
	start := time.Now().Truncate(period)
	if start.Equal(g.periodStart) {
		return false
	}
	needsGap = g.busy > period/2
	g.periodStart = start
	g.busy = 0
	return needsGap
}

// addBusyTime counts the time since start, except for any part that another transaction has already counted.
func (g *gaps) addBusyTime(start time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.busy += min(time.Since(start), time.Since(g.busyUntil))
	g.busyUntil = time.Now()
}
