package limiter

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
)

// This file keeps the promise that no handler begins more than 5 seconds after an operator has paused the group. A fetched event can wait in a process for
// minutes, for example behind slow events of its key. So it begins only within 4 seconds of a store call that has shown that it may:
//
//   - A fetch with events shows that the group is not paused, and reports its limits. A busy consumer needs no other call.
//   - If the last such fetch is older, the handler's goroutine asks the store before it begins.
//   - If the group has any limit, also MaxConcurrent, the event needs a permit. admit.go sets it within the same time limits (see below).

const (
	// statusTime is how long an answer counts, from the start of its call. It must stay below the promised 5 seconds (TestPauseReachesPrefetchedEvents).
	statusTime = 4 * time.Second
	// minStatusTime is how long an answer counts at least, from its arrival. Otherwise no event would ever begin on a very slow store.
	minStatusTime = 500 * time.Millisecond
)

// status is the store's last answer to the question whether events may begin.
type status struct {
	mayHandle bool
	ends      time.Time
}

// statusCache is safe for concurrent use.
type statusCache struct {
	last   atomic.Pointer[status] // set by each fetch with events, and so before an event needs it
	asking chan struct{}          // a lock that a context can interrupt, so that only one caller of mayHandleGroup asks
}

// MayBegin reports whether a handler may begin with the event now. If not, give the event back. Any goroutine may call it.
func (m *Limiter) MayBegin(ctx context.Context, l *lease.Lease) bool {
	if l.Permit != nil {
		return time.Now().Before(l.Permit.Ends) && !m.isJustThrottled(l.Key) // a handler's throttle counts here even before it is stored
	}
	return m.mayHandleGroup(ctx) && !m.IsLimited() && !m.isJustThrottled(l.Key) // if limits have begun since Admit, the event lacks its permit
}

// mayHandleGroup reports whether the group is not paused. It also returns false if the store fails, or has limits that the run did not know of.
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
	if last := m.status.last.Load(); time.Until(last.ends) > 0 { // another goroutine has asked meanwhile
		return last.mayHandle
	}
	began := time.Now()
	isPaused, hasLimits, err := m.config.ReadStatus(ctx) // also gives Places the stored MaxConcurrent
	hasNewLimits := hasLimits && !m.needsRecords()
	mayHandle := err == nil && !isPaused && !hasNewLimits
	m.setStatus(mayHandle, began)
	return mayHandle
}

// setStatus takes the answer of a call that has just returned. A refusal does not delay a resume, because the next
// fetch with events replaces it.
func (m *Limiter) setStatus(mayHandle bool, callBegan time.Time) {
	lasts := max(statusTime-time.Since(callBegan), minStatusTime)
	m.status.last.Store(&status{mayHandle: mayHandle, ends: time.Now().Add(lasts)})
}
