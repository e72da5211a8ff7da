// Package caches has two maps that do not grow with the number of streams that a process has ever used. A service with a
// stream for each job creates and deletes millions of them, and usually another process deletes them than the one that
// has cached them.
package caches

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"weak"
)

// sweepInterval is long enough that a stream in use is read again only rarely.
const sweepInterval = 10 * time.Minute

// Idle is a [sync.Map] that forgets entries which nobody has used for ten minutes or more. It looks for them when an entry is added, so it
// needs no goroutine. Use it for what can be read again. The zero value is ready.
type Idle struct {
	entries   sync.Map     // of *idleEntry
	nextSweep atomic.Int64 // in nanoseconds since 1970
}

type idleEntry struct {
	value  any
	isIdle atomic.Bool // since the last sweep
}

func (e *idleEntry) use() any {
	if e.isIdle.Load() { // most calls write nothing
		e.isIdle.Store(false)
	}
	return e.value
}

// Load returns the value of a key.
func (m *Idle) Load(key any) (value any, ok bool) {
	entry, ok := m.entries.Load(key)
	if !ok {
		return nil, false
	}
	return entry.(*idleEntry).use(), true
}

// Store sets the value of a key.
func (m *Idle) Store(key, value any) {
	m.sweep()
	m.entries.Store(key, &idleEntry{value: value})
}

// LoadOrStore returns the value of a key, and sets it first if there is none.
func (m *Idle) LoadOrStore(key, value any) (actual any, loaded bool) {
	m.sweep()
	entry, loaded := m.entries.LoadOrStore(key, &idleEntry{value: value})
	return entry.(*idleEntry).use(), loaded
}

// Delete removes a key.
func (m *Idle) Delete(key any) { m.entries.Delete(key) }

// CompareAndDelete removes a key if it has this value.
func (m *Idle) CompareAndDelete(key, value any) {
	if entry, ok := m.entries.Load(key); ok && entry.(*idleEntry).value == value {
		m.entries.CompareAndDelete(key, entry)
	}
}

// DeleteFunc removes the keys for which the function returns true.
func (m *Idle) DeleteFunc(isGone func(key any) bool) {
	for key := range m.entries.Range {
		if isGone(key) {
			m.entries.Delete(key)
		}
	}
}

// sweep removes the entries that were not used since the last sweep, if that is long enough ago.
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

// Weak has one V for each name, for as long as somebody else points to it. Use it for what users must share, and what is as good as new
// when it has none. The zero value is ready. It is safe for concurrent use.
type Weak[V any] struct {
	pointers sync.Map // of weak.Pointer[V]
}

// Get returns the value of a name. If there is none, it makes a zero value.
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

// weakEntry names an entry to remove. It points weakly to its map, because the owner of the map may point to the value, which would then live forever.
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

// All yields all values. Call it only rarely: during a garbage collection, it keeps all values alive until the next one.
func (m *Weak[V]) All(yield func(*V) bool) {
	for _, pointer := range m.pointers.Range {
		value := pointer.(weak.Pointer[V]).Value()
		if value != nil && !yield(value) {
			return
		}
	}
}
