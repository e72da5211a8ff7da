package storeparts

import (
	"maps"
	"math"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// To keep each key's events in order, a fetch needs the key of every unfinished event, but the ledger contains only
// sequence numbers, so the keys have to be read from the log.

// KeyMemory caches the keys of a group's pending events in one partition. A group ordered by key needs them on
// every fetch, and the cache lets it read each key only once. The zero value is empty. It is not safe for
// concurrent use.
type KeyMemory struct {
	keys map[int64]uint64 // sequence number → hash of the key, or 0 if the event has no key
	last int64
}

// find implements [ledger.Keys].Of. A hash collision merely makes the two keys' events wait for each other
// unnecessarily.
func (m *KeyMemory) find(sequence int64) (key uint64, known bool) {
	key, known = m.keys[sequence]
	return key, known
}

// HashKey returns the 63-bit FNV-1a hash that represents a key in [ledger.Keys]. It is stable across releases,
// because waiting rows store it.
func HashKey(key string) uint64 {
	if key == "" {
		return 0
	}
	hash := uint64(14695981039346656037)
	for i := range len(key) {
		hash = (hash ^ uint64(key[i])) * 1099511628211
	}
	return max(hash&math.MaxInt64, 1)
}

// maxRedrivenKeys limits how many keys of redriven events one fetch reads per partition, so that it ends within its timeout.
// Beside a larger redrive, a process's first fetches, three at most, therefore get only redriven events.
const maxRedrivenKeys = 25_000

// Missing returns the events whose keys a claim on the ledger needs but that are not cached. Read those keys and
// pass them to [KeyMemory.Learn]. Missing also evicts finished events from the cache.
func (f *Fetch) Missing(m *KeyMemory, l *ledger.Ledger, log PartitionLog) []store.Range {
	const maxForgotten = 1000
	m.forgetNew(l.Cursor())
	var missing []store.Range
	open := 0
	// visit lists up to most unknown keys, and returns how many more it could have listed.
	visit := func(from, to, most int64) int64 {
		for sequence := from; sequence <= to; sequence++ {
			open++
			if _, known := m.keys[sequence]; !known && most > 0 {
				missing = store.ExtendRanges(missing, sequence)
				most--
			}
		}
		return most
	}
	var waiting, redriven int64
	roomForRedriven := int64(maxRedrivenKeys)
	for run := range l.All() {
		to := run.To
		switch {
		case run.IsRedriven():
			to = min(to, run.From+ledger.MaxRedriven-redriven-1)
			redriven += to - run.From + 1
			roomForRedriven = visit(run.From, to, roomForRedriven)
			continue
		case run.State == ledger.Available:
			to = min(to, run.From+ledger.MaxBehind-waiting-1)
			waiting += to - run.From + 1
		}
		visit(run.From, to, math.MaxInt64)
	}
	first := max(l.Cursor(), log.First-1) + 1
	switch {
	case log.LateKeys || f.request.Alone || waiting >= ledger.MaxBehind:
	case log.Selection != nil:
		for _, r := range log.Selection.Ranges {
			visit(max(r.From, first), r.To, math.MaxInt64)
		}
	case !f.HasFilter():
		visit(first, min(log.Last, first+int64(f.missing)+log.Skim-1), math.MaxInt64)
	}
	if len(m.keys) > open+maxForgotten {
		m.forgetFinished(l)
	}
	return missing
}

// forgetNew evicts the events after the cursor, because they may be erased before the next fetch, which would change
// their keys.
func (m *KeyMemory) forgetNew(cursor int64) {
	if m.last-cursor > int64(len(m.keys)) { // the cursor moved far back, so scanning the map is cheaper
		maps.DeleteFunc(m.keys, func(sequence int64, _ uint64) bool { return sequence > cursor })
		m.last = cursor
	}
	for ; m.last > cursor; m.last-- {
		delete(m.keys, m.last)
	}
}

func (m *KeyMemory) forgetFinished(l *ledger.Ledger) {
	kept := make(map[int64]uint64) // copy, because deleting from a map does not free its memory
	for sequence, key := range m.keys {
		if sequence > l.Cursor() || l.IsOpen(sequence) {
			kept[sequence] = key
		}
	}
	m.keys = kept
}

// Learn caches the keys of consecutive events, starting at the given sequence number. The key is empty if an event
// has none, or if the log no longer has the event.
func (m *KeyMemory) Learn(from int64, keys []string) {
	if m.keys == nil {
		m.keys = make(map[int64]uint64)
	}
	for i, key := range keys {
		m.keys[from+int64(i)] = HashKey(key)
	}
	m.last = max(m.last, from+int64(len(keys))-1)
}

// Confirm caches the key of an event that was just read. It returns false if a different key was cached for that event.
func (m *KeyMemory) Confirm(sequence int64, key string) bool {
	if known, ok := m.keys[sequence]; ok {
		return known == HashKey(key)
	}
	m.Learn(sequence, []string{key})
	return true
}

// Clone returns a copy.
func (m *KeyMemory) Clone() *KeyMemory { return &KeyMemory{keys: maps.Clone(m.keys), last: m.last} }

// Len returns the number of cached keys.
func (m *KeyMemory) Len() int { return len(m.keys) }

// NeedsKeys reports whether the group needs the keys of events; see [Fetch.Missing].
func (f *Fetch) NeedsKeys() bool { return f.group.NeedsKeys() }
