package dbpool

import (
	"context"
	"log/slog"
	"time"
)

// If handlers keep waiting for connections, the log says so, and names a size of the pool with which they would not. This file computes that size,
// and keeps the warning rare. It only reports. A change must keep the advice true: with the named size, nobody waits (TestAdviceEndsTheWait).

const (
	// ownConnections is how many connections are enough for the calls of Rheo itself.
	ownConnections = 8
	// notableWait is how long the handlers must wait within adviceWindow, all together, before the log says so.
	notableWait  = time.Second
	adviceWindow = time.Minute
	// warningInterval is the time between two warnings. If the needed size has grown, the next one comes after growthInterval.
	warningInterval = 10 * time.Minute
	growthInterval  = 10 * time.Second
	// If no handler has got a slot for hangTime, the active ones hang. They would fill a pool of any size, so the meter ignores the wait.
	hangTime = time.Minute
)

// reportWait counts the time that a handler has waited, and warns if that is due.
func (l *Limiter) reportWait(ctx context.Context, h Handler, pool Pool, since time.Time) {
	neededSize, mustWarn := l.countWait(pool, since)
	if !l.areHandlersHanging() {
		h.Meter.addWait(time.Since(since), Shortage{Size: pool.Size, NeededSize: neededSize, Setting: pool.Setting})
	}
	if mustWarn {
		h.Logger.LogAttrs(ctx, slog.LevelWarn, "handlers wait for connections, which is normal during a backlog; if the lag keeps growing, "+
			"size the pool for transactions per second times their duration, up to needed_size",
			slog.Int("pool_size", pool.Size), slog.Int("needed_size", neededSize), slog.String("setting", pool.Setting))
	}
}

func (l *Limiter) areHandlersHanging() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.grantedAt) >= hangTime
}

// countWait returns the size of a pool in which no handler would have waited recently. If mustWarn is true, the caller must write the warning.
func (l *Limiter) countWait(pool Pool, since time.Time) (neededSize int, mustWarn bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	forHandlers := l.active + len(l.waiting)
	usedByOthers := max(0, pool.InUse-l.active)
	forOthers := max(ownConnections, usedByOthers+1) // one stays free
	l.advisor.addWait(since, now, max(forHandlers+forOthers, pool.Size+1))
	mustWarn = l.advisor.isWarningDue(now)
	if mustWarn {
		l.advisor.noteWarning(now)
	}
	return l.advisor.neededSize, mustWarn
}

// advisor sums up the waits of one window, and remembers the last warning. The lock of its Limiter guards it.
type advisor struct {
	windowBegan time.Time
	waited      time.Duration
	neededSize  int // the largest in the window

	warnedAt   time.Time
	warnedSize int
}

func (a *advisor) addWait(since, now time.Time, neededSize int) {
	if now.Sub(a.windowBegan) > adviceWindow {
		a.windowBegan = since
		a.waited = 0
		a.neededSize = 0
	}
	a.waited += now.Sub(since)
	a.neededSize = max(a.neededSize, neededSize)
}

func (a *advisor) isWarningDue(now time.Time) bool {
	isTooEarly := now.Sub(a.windowBegan) < notableWait // not all consumers have their events yet, so the size would be too small
	if isTooEarly || a.waited < notableWait {
		return false
	}
	if a.neededSize > a.warnedSize {
		return now.Sub(a.warnedAt) >= growthInterval
	}
	return now.Sub(a.warnedAt) >= warningInterval
}

func (a *advisor) noteWarning(now time.Time) {
	a.warnedAt = now
	a.warnedSize = a.neededSize
}
