package limiter

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/timing"
)

// When a handler returns Throttle, the settler (which sends outcomes to the store) first writes the end of the wait
// into the key's limit record, where all processes can see it. Until then the throttle is "unsaved": this process stops
// fetching and starts no event with that key. Every batch passed to NoteThrottles must therefore also reach
// SaveThrottles, or the process will never fetch again.

// unsavedThrottles is guarded by Limiter.mu.
type unsavedThrottles struct {
	scopes map[rates.Scope]bool
}

// findThrottle returns the key or group that a settlement throttles, if any.
func findThrottle(p *lease.Settlement) (scope rates.Scope, ok bool) {
	// A duplicate settlement has no key, so it would throttle the whole group.
	ok = p.Decision.IsThrottle && p.Decision.Delay > 0 && !p.Lease.IsDuplicate()
	if p.Decision.IsForGroup || p.Lease.Key == "" {
		return rates.Group, ok
	}
	return rates.Key(p.Lease.Key), ok
}

// NoteThrottles must see handler results before the settler does. Any goroutine may call it.
func (m *Limiter) NoteThrottles(batch []lease.Settlement) {
	for i := range batch {
		if scope, ok := findThrottle(&batch[i]); ok {
			m.mu.Lock()
			m.unsaved.scopes[scope] = true
			m.mu.Unlock()
		}
	}
}

func (m *Limiter) isJustThrottled(key string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.unsaved.scopes[rates.Group] || m.unsaved.scopes[rates.Key(key)]
}

func (m *Limiter) hasUnsaved() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.unsaved.scopes) > 0
}

// SaveThrottles stores a batch's throttles before the settler releases its events. It then clears the events' own
// delays, so that they keep their position in the queue and an operator can end the wait. If the write fails, the
// delays remain.
func (m *Limiter) SaveThrottles(ctx context.Context, batch []lease.Settlement) {
	delays := make(map[rates.Scope]time.Duration)
	for i := range batch {
		if scope, ok := findThrottle(&batch[i]); ok {
			delays[scope] = max(delays[scope], batch[i].Decision.Delay)
		}
	}
	if len(delays) == 0 {
		return
	}
	err := m.writeThrottles(ctx, delays)
	if err != nil {
		m.config.Logger.DebugContext(ctx, "cannot store a throttle, so only its event waits", "error", err)
	}
	for i := range batch {
		if _, ok := findThrottle(&batch[i]); ok && err == nil {
			batch[i].Decision.Delay = 0
		}
		batch[i].Decision.IsThrottle = false // don't store it again if the settlement is retried
	}
	isFree := func(l *lease.Lease) bool { return delays[rates.Group] == 0 && delays[rates.Key(l.Key)] == 0 }
	// Release the throttled events while m.unsaved still prevents them from starting.
	m.config.Leases.ReleaseUnstarted(slices.DeleteFunc(m.config.Leases.List(), isFree))
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.unsaved.scopes, func(scope rates.Scope, _ bool) bool { return delays[scope] > 0 })
	timing.TrySend(m.config.Room)
}

// writeThrottles updates the limit records. It also extends WaitsUntil, because consumers of a group without limits
// would otherwise not read the records.
func (m *Limiter) writeThrottles(ctx context.Context, delays map[rates.Scope]time.Duration) error {
	ctx, end := m.config.Calls.WithTimeout(ctx, timing.MaxCallTime)
	defer end()
	m.mu.Lock()
	group := m.group
	m.mu.Unlock()
	var latest rates.Time
	throttle := func(scope rates.Scope, s *rates.State, now rates.Time) {
		s.Key = scope.Key
		s.ThrottledUntil = max(s.ThrottledUntil, now.Add(delays[scope]))
		latest = max(latest, s.ThrottledUntil)
		m.config.FetchAfter(s.ThrottledUntil.Sub(now))
	}
	scopes := slices.Collect(maps.Keys(delays))
	err := group.Records.Edit(ctx, throttle, scopes...)
	if err != nil || latest <= rates.Time(group.Limits.WaitsUntil) { // WaitsUntil is already late enough
		return err
	}
	// The extra minute saves later throttles a store call and a log line (TestManyThrottlesAreAnnouncedOnce).
	announced := latest.Add(time.Minute)
	if err := group.Records.AnnounceWait(ctx, announced); err != nil {
		return err
	}
	if delay, ok := delays[rates.Group]; ok {
		m.config.Logger.InfoContext(ctx, "a handler has throttled the group, so it waits in all processes", "delay", delay)
	} else {
		m.config.Logger.InfoContext(ctx, "a handler has throttled a key, so it waits in all processes; rheo group info lists all such keys",
			"delay", delays[scopes[0]], "key", scopes[0].Key)
	}
	m.noteAnnouncedWait(announced)
	return nil
}
