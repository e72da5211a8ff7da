// Package caches provides two maps that forget unused entries, so that they do not grow with the number of streams that
// a process has ever used. A service with one stream per job creates and deletes millions of streams, and the process
// that cached a stream is usually not the one that deletes it.
package caches

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"weak"
)

// sweepInterval is long, so that a stream in use rarely drops out of the cache and has to be read again.
const sweepInterval = 10 * time.Minute

// Idle is a [sync.Map] that forgets entries that have been unused for at least ten minutes, so use it only for values
// that can be loaded again. It needs no goroutine, because it sweeps when an entry is added. The zero value is ready to
// use.
type Idle struct {
	entries   sync.Map     // values are *idleEntry
	nextSweep atomic.Int64 // Unix nanoseconds
}

type idleEntry struct {
	value  any
	isIdle atomic.Bool // unused since the last sweep
}

func (e *idleEntry) use() any {
	if e.isIdle.Load() { // avoids a write on most calls
		e.isIdle.Store(false)
	}
	return e.value
}

// Load returns the value for a key.
func (m *Idle) Load(key any) (value any, ok bool) {
	entry, ok := m.entries.Load(key)
	if !ok {
		return nil, false
	}
	return entry.(*idleEntry).use(), true
}

// Store sets the value for a key.
func (m *Idle) Store(key, value any) {
	m.sweep()
	m.entries.Store(key, &idleEntry{value: value})
}

// LoadOrStore returns the existing value for a key, or stores and returns the given value.
func (m *Idle) LoadOrStore(key, value any) (actual any, loaded bool) {
	m.sweep()
	entry, loaded := m.entries.LoadOrStore(key, &idleEntry{value: value})
	return entry.(*idleEntry).use(), loaded
}

// Values yields every value, without counting that as a use.
func (m *Idle) Values(yield func(value any) bool) {
	for _, entry := range m.entries.Range {
		if !yield(entry.(*idleEntry).value) {
			return
		}
	}
}

// Delete removes a key.
func (m *Idle) Delete(key any) { m.entries.Delete(key) }

// CompareAndDelete removes a key if it has the given value.
func (m *Idle) CompareAndDelete(key, value any) {
	if entry, ok := m.entries.Load(key); ok && entry.(*idleEntry).value == value {
		m.entries.CompareAndDelete(key, entry)
	}
}

// DeleteFunc removes the keys for which isGone returns true.
func (m *Idle) DeleteFunc(isGone func(key any) bool) {
	for key := range m.entries.Range {
		if isGone(key) {
			m.entries.Delete(key)
		}
	}
}

func (m *Idle) sweep() {
	now := time.Now()
	due := m.nextSweep.Load()
	if now.UnixNano() < due || !m.nextSweep.CompareAndSwap(due, now.Add(sweepInterval).UnixNano()) {
		return
	}
	for key, entry := range m.entries.Range {
		if entry.(*idleEntry).isIdle.Swap(true) {
			m.entries.CompareAndDelete(key, entry)
		}
	}
}

// Weak maps each name to one V, and forgets the V once nothing else points to it. Use it for values that their users
// must share, and that can be replaced by a zero value while they have no users. The zero Weak is ready to use, and is
// safe for concurrent use.
type Weak[V any] struct {
	pointers sync.Map // values are weak.Pointer[V]
}

// Get returns the value for a name, creating a zero value if necessary.
func (m *Weak[V]) Get(name string) *V {
	for {
		if found, ok := m.pointers.Load(name); ok {
			value := found.(weak.Pointer[V]).Value()
			if value != nil {
				return value
			}
			m.pointers.CompareAndDelete(name, found)
		}
		value := new(V)
		pointer := weak.Make(value)
		if _, isTaken := m.pointers.LoadOrStore(name, pointer); !isTaken {
			runtime.AddCleanup(value, weakEntry[V].remove, weakEntry[V]{weak.Make(m), name, pointer})
			return value
		}
	}
}

// weakEntry points weakly to its map because the map's owner may point to the value, which a strong pointer would then
// keep alive forever.
type weakEntry[V any] struct {
	from    weak.Pointer[Weak[V]]
	name    string
	pointer weak.Pointer[V]
}

func (e weakEntry[V]) remove() {
	m := e.from.Value()
	if m != nil {
		m.pointers.CompareAndDelete(e.name, e.pointer)
	}
}

// All yields all values. Call it sparingly, because a call during a garbage collection keeps every value alive until
// the next collection.
func (m *Weak[V]) All(yield func(*V) bool) {
	for _, pointer := range m.pointers.Range {
		value := pointer.(weak.Pointer[V]).Value()
		if value != nil && !yield(value) {
			return
		}
	}
}
