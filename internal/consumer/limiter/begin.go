package limiter

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
)

// This file ensures that no handler starts more than 5 seconds after the group is paused. A fetched event can wait in a
// process for minutes, so it may start only within 4 seconds of a store call that showed the group to be unpaused:
//
//   - A fetch that returns events counts as such a call, so a busy consumer needs no other.
//   - If the last such fetch is too old, the handler's goroutine asks the store first.
//   - If the group has any limit, including MaxConcurrent, the event's permit enforces the same bound (admit.go).

const (
	// statusTime is how long a status stays valid, counted from the start of the store call. It must be less than the
	// promised 5 seconds (TestPauseReachesPrefetchedEvents).
	statusTime = 4 * time.Second
	// minStatusTime is the minimum time for which a status stays valid after it arrives. Without it, no event would
	// ever start on a very slow store.
	minStatusTime = 500 * time.Millisecond
)

// status records whether handlers may start, according to the latest store call.
type status struct {
	mayHandle bool
	ends      time.Time
}

// statusCache is safe for concurrent use.
type statusCache struct {
	last   atomic.Pointer[status] // never nil once a fetch has returned events
	asking chan struct{}          // a cancellable lock, so that only one goroutine queries the store
}

// MayBegin reports whether the event's handler may start now. If not, release the event. Any goroutine may call it.
func (m *Limiter) MayBegin(ctx context.Context, l *lease.Lease) bool {
	if l.Permit != nil {
		return time.Now().Before(l.Permit.Ends) && !m.isJustThrottled(l.Key)
	}
	// If the group has gained limits since Admit, the event can't start, because it has no permit.
	return m.mayHandleGroup(ctx) && !m.IsLimited() && !m.isJustThrottled(l.Key)
}

// mayHandleGroup reports whether handlers may start. It returns false if the group is paused, has limits that we didn't
// know about, or can't be read.
func (m *Limiter) mayHandleGroup(ctx context.Context) bool {
	if last := m.status.last.Load(); time.Until(last.ends) > 0 {
		return last.mayHandle
	}
	select {
	case m.status.asking <- struct{}{}:
		defer func() { <-m.status.asking }()
	case <-ctx.Done():
		return false
	}
	if last := m.status.last.Load(); time.Until(last.ends) > 0 { // another goroutine has just refreshed it
		return last.mayHandle
	}
	began := time.Now()
	isPaused, hasLimits, err := m.config.ReadStatus(ctx) // also updates the semaphore's limit
	hasNewLimits := hasLimits && !m.needsRecords()
	mayHandle := err == nil && !isPaused && !hasNewLimits
	m.setStatus(mayHandle, began)
	return mayHandle
}

// setStatus caches the result of a store call. Caching a refusal doesn't delay a resume, because the next fetch that
// returns events overwrites it.
func (m *Limiter) setStatus(mayHandle bool, callBegan time.Time) {
	lasts := max(statusTime-time.Since(callBegan), minStatusTime)
	m.status.last.Store(&status{mayHandle: mayHandle, ends: time.Now().Add(lasts)})
}
