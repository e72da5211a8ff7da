package delivery

import (
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file caches the keys of a group's unfinished events in one partition. With OrderingKey or MaxPerKey, each fetch
// needs them all. But the ledger has only sequences, and to read 5,000 keys from the log each time would be slow.
// keys.go fills the cache.
//
// A cached key can be wrong: after a failover, sequence 900 may belong to another event. That breaks the order of events, so the cache keeps two
// proofs that it is right, and a change must keep both up to date:
//
//   - The ledger's version. Versions are random, so if the ledger still has it, the database has lost nothing.
//   - The newest event whose key it has. A log loses events only at its end, so if that event is still the same, all others are, too.
//
// Only the methods here use the mutex, and none of them waits for the store.

// keyCache has the keys of the unfinished events in one partition.
type keyCache struct {
	mu      sync.Mutex
	known   storekit.KeyMemory
	version int64 // of the ledger for which the keys are right
	newest  eventIdentity
}

// eventIdentity tells an event from another one that has got its sequence after a failover.
type eventIdentity struct {
	sequence  int64
	id        string
	timestamp time.Time
}

func identityOf(e *rheo.Event) eventIdentity {
	return eventIdentity{e.Sequence, e.ID, e.Timestamp.UTC()}
}

func newerOf(a, b eventIdentity) eventIdentity {
	if b.sequence > a.sequence {
		return b
	}
	return a
}

// trust says how far a fetch may rely on a keyCache.
type trust int

const (
	useNever      trust = iota // read all keys again
	useAfterCheck              // read the newest event, and use the cache if that is still the same
	useAtOnce
)

// From this many keys on, a check is worth more than to read them all again. TestManyKeysAreReadOnce needs it.
const keysWorthACheck = 500

// trustFor returns how far the cache is right for a ledger with this version, and the event to check.
func (k *keyCache) trustFor(version int64, isShared bool) (trust, eventIdentity) {
	k.mu.Lock()
	defer k.mu.Unlock()
	storeHasVersions := version != 0
	switch {
	case storeHasVersions && k.version == version:
		return useAtOnce, k.newest
	case k.known.Len() >= keysWorthACheck, isShared && k.newest.sequence > 0: // a shared fetch reads some keys anyway
		return useAfterCheck, k.newest
	default:
		return useNever, k.newest
	}
}

// followVersion notes that this process replaces a ledger. It is safe to call before the write: if that fails, no ledger
// will have the new version, and the next fetch checks the keys.
func (k *keyCache) followVersion(before, after int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.version == before {
		k.version = after
	}
}

// findMissing returns the events whose keys a fetch needs and the cache lacks. It also forgets finished events.
func (k *keyCache) findMissing(plan *storekit.Fetch, l *ledger.Ledger, log storekit.PartitionLog) []store.Range {
	k.mu.Lock()
	defer k.mu.Unlock()
	return plan.Missing(&k.known, l, log)
}

// add adds keys that were read while the ledger had this version.
func (k *keyCache) add(read []rangeKeys, version int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i := range read {
		k.known.Learn(read[i].From, read[i].keys)
		k.newest = newerOf(k.newest, read[i].newest)
	}
	k.version = version
}

// confirm adds the keys of events that a fetch has read. It returns false if the cache has another key for one of them.
func (k *keyCache) confirm(deliveries []*rheo.Delivery) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, d := range deliveries {
		if !isRead(d) || isErased(d) { // the event was not loaded, or its content was erased: there is no key to compare
			continue
		}
		if !k.known.Confirm(d.Sequence, d.Key) {
			return false
		}
		k.newest = newerOf(k.newest, identityOf(&d.Event))
	}
	return true
}

// applyPlan leases events in a ledger, with the cached keys.
func (k *keyCache) applyPlan(plan *storekit.Fetch, l *ledger.Ledger, log storekit.PartitionLog) ledger.Claimed {
	k.mu.Lock()
	defer k.mu.Unlock()
	log.Keys = &k.known
	return plan.Apply(l, log)
}

// copyKeys returns the keys for a caller that waits for the store while it uses them.
func (k *keyCache) copyKeys() *storekit.KeyMemory {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.known.Clone()
}

// clone returns a copy that no other fetch changes, so lookahead.go reads it without the mutex. The copy has no
// version: its only proof is newest, which lookahead.go checks.
func (k *keyCache) clone() *keyCache {
	k.mu.Lock()
	defer k.mu.Unlock()
	return &keyCache{known: *k.known.Clone(), newest: k.newest}
}

// covers reports whether the cache has the keys of all open events, and of the next new one if a claim can take any.
// A wrong yes costs another pass, because a claim stops at an unknown key.
func (k *keyCache) covers(plan *storekit.Fetch, l *ledger.Ledger, log storekit.PartitionLog) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if l.Cursor() < k.newest.sequence && l.Rows().Count == 0 { // without rows, other fetches open only new events
		return true
	}
	// Missing first deletes the keys of new events from the copy. So it also lists new events whose keys the cache has.
	missing := plan.Missing(k.known.Clone(), l, log)
	if len(missing) == 0 {
		return true
	}
	coversOpenEvents := l.Cursor() < missing[0].From
	coversNextNewEvent := missing[0].From <= k.newest.sequence
	return coversOpenEvents && coversNextNewEvent
}
