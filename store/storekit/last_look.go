package storekit

import (
	"sync/atomic"
	"time"
)

// A fetch from cached ledgers saves a read, but does not see what other processes have appended to other partitions.
// LastLook bounds that: after 8 such fetches or 50 ms, the next one asks the database.

// LastLook says when a group last asked the database what is due. Other processes append too, so a group must not fetch from cached ledgers
// for long. The zero value is ready. It is safe for concurrent use.
type LastLook struct {
	at      atomic.Int64 // microseconds since 1970
	skipped atomic.Int64 // fetches since then
}

// Set notes that the group has just asked.
func (l *LastLook) Set(now time.Time) {
	l.skipped.Store(0)
	l.at.Store(now.UnixMicro())
}

// MaySkip reports whether a fetch may rely on the cache, and counts it.
func (l *LastLook) MaySkip(now time.Time) bool {
	const (
		maxSkipped = 8
		maxAge     = 50 * time.Millisecond
	)
	age := now.Sub(time.UnixMicro(l.at.Load()))
	return age >= 0 && age < maxAge && l.skipped.Add(1) <= maxSkipped
}
