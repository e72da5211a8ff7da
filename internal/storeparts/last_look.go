package storeparts

import (
	"sync/atomic"
	"time"
)

// Fetching from cached ledgers saves a read, but misses what other processes have appended to other partitions. MaySkip
// bounds that staleness.

// LastLook tracks when a group last polled the database for due events. Because other processes also append, a
// group must not fetch from cached ledgers for long. The zero value is ready to use, and it is safe for concurrent
// use.
type LastLook struct {
	at      atomic.Int64 // the last poll, in Unix microseconds
	skipped atomic.Int64
}

// Set records that the group has just polled.
func (l *LastLook) Set(now time.Time) {
	l.skipped.Store(0)
	l.at.Store(now.UnixMicro())
}

// MaySkip reports whether a fetch may skip the poll and rely on the cache, and counts that fetch.
func (l *LastLook) MaySkip(now time.Time) bool {
	const (
		maxSkipped = 8
		maxAge     = 50 * time.Millisecond
	)
	age := now.Sub(time.UnixMicro(l.at.Load()))
	return age >= 0 && age < maxAge && l.skipped.Add(1) <= maxSkipped
}
