package limiter

import (
	"context"
	"maps"
	"time"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/timing"
)

// A key that is waiting for a rate limit, throttle or pause should not be fetched, but stores can't interpret limit
// records. Each fetch therefore lists the waiting keys, and the store closes their queues, so that no process gets their
// events until the wait is over.
//
// An operator can end a wait early by resuming the key, which reopens its queue. A fetch that still lists the key would
// then close the queue again. To prevent that, the limiter rereads the record of a long wait before each fetch that lists
// the key. A resume can still slip in between that read and the fetch, so the limiter reads the record once more within
// a second, or at shutdown, and reopens the queue if the wait has become shorter (TestResumeKeyOvertakesFetch).

const (
	// Waits up to shortWait need no rereading, because they end within the 5 seconds that a resume may take.
	shortWait = 3 * time.Second
	// MaxClosedTime limits how long a fetch closes a queue, in case the call to reopen it fails.
	MaxClosedTime = 10 * time.Minute
	// rememberTime is how long fetches keep listing a key. The store closes a queue only when its turn comes, which
	// should happen within this time.
	rememberTime = 2 * time.Second
	// To keep requests small, keys are listed for less time when there are many: half as long at manyClosedKeys.
	manyClosedKeys = 1000
)

type closedKeys struct {
	byKey     map[string]closedKey
	refreshAt timing.Deadline // when to call refreshAfterFetch; unset if no reread is needed
}

// closedKey is a waiting key that upcoming fetches ask the store to skip.
type closedKey struct {
	until, forgetAt rates.Time // when its wait ends, and when fetches stop listing it
}

// closeKey remembers a key if it has to wait. It never lowers until, because refreshWaits compares until with the
// record to detect a shortened wait.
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

// listClosed returns [store.Turns].Closed for a fetch, and schedules the reread that follows the fetch. Call
// refreshWaits immediately before.
func (m *Limiter) listClosed() map[string]int64 {
	maps.DeleteFunc(m.closed.byKey, func(_ string, k closedKey) bool { return k.forgetAt <= m.clock.now() })
	named := make(map[string]int64, len(m.closed.byKey))
	for key, k := range m.closed.byKey {
		named[key] = int64(k.until)
	}
	if len(m.listLongWaits()) > 0 {
		m.closed.refreshAt = timing.After(pollInterval) // a resume may race with this fetch
	}
	return named
}

func (m *Limiter) refreshAfterFetch(ctx context.Context) error {
	m.closed.refreshAt = timing.After(pollInterval) // retry if the call fails
	return m.callStore(ctx, m.refreshWaits)
}

// refreshWaits rereads the records of the group and of keys with long waits, and reopens any key whose wait has become
// shorter.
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
