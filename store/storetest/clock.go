package storetest

import (
	"sync"
	"time"
)

// Clock is a fake clock for the store under test. It moves only when you call Advance, and is safe for concurrent use.
type Clock struct {
	mu  sync.Mutex
	now time.Time
}

// NewClock returns a clock that always starts at the same time. That time has nanoseconds and a zone other than UTC, so
// that the suite notices if a store fails to normalize them.
func NewClock() *Clock {
	zone := time.FixedZone("UTC+5:30", 5*60*60+30*60)
	return &Clock{now: time.Date(2026, 1, 31, 23, 59, 30, 123_456_789, zone)}
}

// Now implements [storekit.Clock].
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

// Advance moves the clock forward, or back if d is negative.
func (c *Clock) Advance(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(d)
}
