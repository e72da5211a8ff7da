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

// A handler returns Throttle when a service says "come back in a minute". The settler, which sends outcomes to the store, first writes that time into the
// key's limit record, where all processes find it. Until then, the key is "unsaved": this process fetches nothing, and begins no event of it.
// So each batch that NoteThrottles gets must also reach SaveThrottles, or the process never fetches again.

// unsavedThrottles has the throttles that the settler has yet to store. Limiter.mu guards it.
type unsavedThrottles struct {
	scopes map[rates.Scope]bool
}

// findThrottle returns the scope (the key, or the whole group) for which a handler has asked for a throttle, if it has.
func findThrottle(p *lease.Settlement) (scope rates.Scope, ok bool) {
	ok = p.Decision.IsThrottle && p.Decision.Delay > 0 && !p.Lease.IsDuplicate() // a duplicate settles an event again, and has no key
	if p.Decision.IsForGroup || p.Lease.Key == "" {
		return rates.Group, ok
	}
	return rates.Key(p.Lease.Key), ok
}

// NoteThrottles takes the results of handlers before the settler gets them. Any goroutine may call it.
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

// SaveThrottles stores the throttles of a batch. The settler calls it before it gives their events back. These then need no delay of their own,
// so they keep their position in the queue, and an operator can end the wait. If the store fails, the delay stays, and the handler's next call asks again.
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
		batch[i].Decision.IsThrottle = false // so that a retry of the settlement does not store it again
	}
	isFree := func(l *lease.Lease) bool { return delays[rates.Group] == 0 && delays[rates.Key(l.Key)] == 0 }
	m.config.Leases.ReleaseUnstarted(slices.DeleteFunc(m.config.Leases.List(), isFree)) // the throttled events, while unsaved still keeps them from beginning
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.unsaved.scopes, func(scope rates.Scope, _ bool) bool { return delays[scope] > 0 })
	timing.TrySend(m.config.Room) // tells the fetch loop that it may fetch again
}

// writeThrottles writes the limit records. Consumers of a group without limits read no records, so it also stores until when they must (WaitsUntil).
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
		m.config.FetchAfter(s.ThrottledUntil.Sub(now)) // plans a fetch for the end of the throttle
	}
	scopes := slices.Collect(maps.Keys(delays))
	err := group.Records.Edit(ctx, throttle, scopes...)
	if err != nil || latest <= rates.Time(group.Limits.WaitsUntil) { // consumers already read the records for that long
		return err
	}
	announced := latest.Add(time.Minute) // the extra minute spares later throttles this call and a log line (TestManyThrottlesAreAnnouncedOnce)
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
