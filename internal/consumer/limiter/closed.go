package limiter

import (
	"context"
	"maps"
	"time"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/timing"
)

// This file makes the store skip keys that wait for a rate, throttle or pause. A key's wait is in a stored record that only limiters interpret. So a
// fetch names the keys that wait, and the store closes (skips) their queues of events for all processes. Otherwise it would deliver them again and again.
//
// If an operator resumes a key, its queue opens, but a fetch that still names the key would close it again. So for a long wait, the limiter rereads
// the key's record before each such fetch. A resume may fall between that read and the fetch, so it also rereads within a second after the fetch,
// or at shutdown. If the record shows a shorter wait, the limiter opens the queue (TestResumeKeyOvertakesFetch).

const (
	// A wait up to shortWait needs no rereading: it ends by itself within the 5 seconds in which an operator's resume must take effect.
	shortWait = 3 * time.Second
	// MaxClosedTime is the longest time for which a fetch closes a queue, in case the call that should open it fails.
	MaxClosedTime = 10 * time.Minute
	// rememberTime is how long fetches name a key. The store closes a queue only when the key's turn comes, which should happen by then.
	rememberTime   = 2 * time.Second
	manyClosedKeys = 1000 // with so many, rememberTime is halved, and it shrinks further, so that requests stay small
)

type closedKeys struct {
	byKey     map[string]closedKey
	refreshAt timing.Deadline // when to call refreshAfterFetch; set while the read after a fetch is outstanding
}

// closedKey is a key that the next fetches name.
type closedKey struct {
	until, forgetAt rates.Time // the end of its wait, and when fetches stop naming it
}

// closeKey remembers a key if it waits. It never lowers until: refreshWaits compares that with the record to see that the queue must be opened.
func (m *Limiter) closeKey(key string, s *rates.Snapshot) {
	wait := min(m.rule.Wait(rates.Key(key), s), MaxClosedTime)
	if wait > 0 {
		remember := min(rememberTime/time.Duration(1+len(m.closed.byKey)/manyClosedKeys), wait)
		m.closed.byKey[key] = closedKey{until: max(m.closed.byKey[key].until, s.Now.Add(wait)), forgetAt: s.Now.Add(remember)}
	}
}

func (m *Limiter) listLongWaits() (keys []string) {
	for key, k := range m.closed.byKey {
		if k.until > m.clock.now().Add(shortWait) {
			keys = append(keys, key)
		}
	}
	return keys
}

// listClosed forgets old keys, plans the read after the fetch, and returns [store.Turns].Closed for a fetch. Call refreshWaits right before.
func (m *Limiter) listClosed() map[string]int64 {
	maps.DeleteFunc(m.closed.byKey, func(_ string, k closedKey) bool { return k.forgetAt <= m.clock.now() })
	named := make(map[string]int64, len(m.closed.byKey))
	for key, k := range m.closed.byKey {
		named[key] = int64(k.until)
	}
	if len(m.listLongWaits()) > 0 {
		m.closed.refreshAt = timing.After(pollInterval) // an operator may end a wait between the read and this fetch
	}
	return named
}

func (m *Limiter) refreshAfterFetch(ctx context.Context) error {
	m.closed.refreshAt = timing.After(pollInterval) // in case it fails
	return m.callStore(ctx, m.refreshWaits)
}

// refreshWaits reads the group's own record, and those of the keys with long waits. If a key's wait has become shorter, it opens the queue.
func (m *Limiter) refreshWaits(ctx context.Context) error {
	keys := m.listLongWaits()
	s, err := m.readRecords(ctx, keys)
	if err != nil {
		return err
	}
	var tooLong []string
	for _, key := range keys {
		if s.Now.Add(m.rule.Wait(rates.Key(key), &s.Snapshot)) < m.closed.byKey[key].until {
			tooLong = append(tooLong, key)
		}
	}
	if err := m.openKeys(ctx, tooLong); err != nil {
		return err
	}
	m.closed.refreshAt = timing.Deadline{}
	return nil
}

// openKeys opens the queues of some keys, and forgets their waits.
func (m *Limiter) openKeys(ctx context.Context, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	if err := m.config.OpenKeys(ctx, keys); err != nil {
		return err
	}
	for _, key := range keys {
		delete(m.closed.byKey, key)
	}
	return nil
}
