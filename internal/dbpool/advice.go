package dbpool

import (
	"context"
	"log/slog"
	"time"
)

// If handlers keep waiting for connections, Rheo logs a warning with a pool size at which they wouldn't.
// TestAdviceEndsTheWait checks that this advice works.

const (
	// ownConnections is enough connections for Rheo's own calls.
	ownConnections = 8
	// notableWait is the total time that handlers must wait within an adviceWindow to trigger a warning.
	notableWait  = time.Second
	adviceWindow = time.Minute
	// Warnings are warningInterval apart, or only growthInterval if the needed size has grown.
	warningInterval = 10 * time.Minute
	growthInterval  = 10 * time.Second
	// If no handler has been granted a slot for hangTime, the active handlers are considered stuck. They would fill a
	// pool of any size, so the meter ignores the wait.
	hangTime = time.Minute
)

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

// countWait records a wait, and returns the pool size at which no handler would have waited recently. If mustWarn is
// true, the caller must log the warning.
func (l *Limiter) countWait(pool Pool, since time.Time) (neededSize int, mustWarn bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	forHandlers := l.active + len(l.waiting)
	usedByOthers := max(0, pool.InUse-l.active)
	forOthers := max(ownConnections, usedByOthers+1) // one connection stays free
	l.advisor.addWait(since, now, max(forHandlers+forOthers, pool.Size+1))
	mustWarn = l.advisor.isWarningDue(now)
	if mustWarn {
		l.advisor.noteWarning(now)
	}
	return l.advisor.neededSize, mustWarn
}

// advisor adds up the waits in one window, and remembers the last warning. It is guarded by Limiter.mu.
type advisor struct {
	windowBegan time.Time
	waited      time.Duration
	neededSize  int // the maximum in this window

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
	// Early in a window, some consumers haven't fetched their events yet, so the advised size would be too small.
	isTooEarly := now.Sub(a.windowBegan) < notableWait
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
