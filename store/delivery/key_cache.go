package delivery

import (
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// This file caches the keys of a group's unfinished events in one partition. With OrderingKey or MaxPerKey, every fetch
// needs all of those keys, but the ledger stores only sequences, and rereading 5,000 keys from the log each time would
// be slow. keys.go fills the cache.
//
// After a failover, sequence 900 may belong to a different event, and using its old key would break the order. The
// cache therefore keeps two ways to validate itself, both of which you must keep up to date:
//
//   - The ledger's version. Versions are random, so if the ledger still has this version, the database has lost
//     nothing.
//   - The newest cached event. A log loses events only at its end, so if that event is unchanged, so are all earlier
//     ones.
//
// The mutex is used only in this file, and is never held during a call to the store.

type keyCache struct {
	mu      sync.Mutex
	known   storeparts.KeyMemory
	version int64 // the ledger version for which the keys are known to be right
	newest  eventIdentity
}

// An eventIdentity distinguishes an event from a different event that got the same sequence after a failover.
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
	useNever      trust = iota // reread all keys
	useAfterCheck              // use the cache if its newest event is unchanged in the log
	useAtOnce
)

// With at least this many cached keys, validating the cache is cheaper than rereading them; see
// TestManyKeysAreReadOnce.
const keysWorthACheck = 500

// trustFor returns how far the cache can be trusted for a ledger with the given version, and which event to validate it
// with.
func (k *keyCache) trustFor(version int64, isShared bool) (trust, eventIdentity) {
	k.mu.Lock()
	defer k.mu.Unlock()
	storeHasVersions := version != 0
	switch {
	case storeHasVersions && k.version == version:
		return useAtOnce, k.newest
	// When other processes share the group, we have to read the keys of their events anyway, so validating costs no
	// extra round trip.
	case k.known.Len() >= keysWorthACheck, isShared && k.newest.sequence > 0:
		return useAfterCheck, k.newest
	default:
		return useNever, k.newest
	}
}

// followVersion keeps the cache valid when this process replaces the ledger. It is safe to call before the write,
// because if the write fails, no ledger has the new version and the next fetch validates the keys.
func (k *keyCache) followVersion(before, after int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.version == before {
		k.version = after
	}
}

// findMissing returns the events whose keys the fetch needs but the cache lacks. It also evicts finished events.
func (k *keyCache) findMissing(plan *storeparts.Fetch, l *ledger.Ledger, log storeparts.PartitionLog) []store.Range {
	k.mu.Lock()
	defer k.mu.Unlock()
	return plan.Missing(&k.known, l, log)
}

// add caches keys that were read while the ledger had the given version.
func (k *keyCache) add(read []rangeKeys, version int64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i := range read {
		k.known.Learn(read[i].From, read[i].keys)
		k.newest = newerOf(k.newest, read[i].newest)
	}
	k.version = version
}

// confirm caches the keys of events that a fetch has read. It returns false if any of them differs from the cached key.
func (k *keyCache) confirm(deliveries []*rheo.Delivery) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, d := range deliveries {
		if !isRead(d) || isErased(d) { // no key to compare
			continue
		}
		if !k.known.Confirm(d.Sequence, d.Key) {
			return false
		}
		k.newest = newerOf(k.newest, identityOf(&d.Event))
	}
	return true
}

// applyPlan leases events in a ledger, using the cached keys.
func (k *keyCache) applyPlan(plan *storeparts.Fetch, l *ledger.Ledger, log storeparts.PartitionLog) ledger.Claimed {
	k.mu.Lock()
	defer k.mu.Unlock()
	log.Keys = &k.known
	return plan.Apply(l, log)
}

// copyKeys returns a copy of the keys, which the caller can use during a round trip without holding the mutex.
func (k *keyCache) copyKeys() *storeparts.KeyMemory {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.known.Clone()
}

// clone returns a private copy, which lookahead.go may read without the mutex. The copy has no version, so lookahead.go
// must validate it by its newest event.
func (k *keyCache) clone() *keyCache {
	k.mu.Lock()
	defer k.mu.Unlock()
	return &keyCache{known: *k.known.Clone(), newest: k.newest}
}

// covers reports whether keys that were read for an earlier ledger are enough for a claim on l. The claim needs the
// keys of the open events, and that of the next new event. A wrong true only costs another pass, because a claim stops
// at an unknown key.
//
// Suppose that we read the keys of the open events and of the new events 901 to 950, and then lost the race to a fetch
// that moved the cursor to 920. That fetch has opened 901 to 920, and the next new event is 921, so we have every key.
// Only a group with waiting rows needs a closer look, because the fetch may also have loaded event 300 from them.
func (k *keyCache) covers(plan *storeparts.Fetch, l *ledger.Ledger, log storeparts.PartitionLog) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	reachesPastCursor := l.Cursor() < k.newest.sequence
	hasWaitingRows := l.Rows().Count > 0
	if reachesPastCursor && !hasWaitingRows {
		return true
	}
	// Missing lists the open events first. It then lists the new events that the claim could take, even if we have
	// their keys, because it evicts those from the cache that it is given.
	missing := plan.Missing(k.known.Clone(), l, log)
	if len(missing) == 0 {
		return true
	}
	firstListed := missing[0].From
	knowsOpenKeys := firstListed > l.Cursor()
	knowsNextNewKey := firstListed <= k.newest.sequence
	return knowsOpenKeys && knowsNextNewKey
}
