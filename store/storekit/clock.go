package storekit

import (
	"sync/atomic"
	"time"
)

// Clock tells the time. The options of each store have one, so that the conformance suite can let time pass.
type Clock interface {
	Now() time.Time
}

// SystemClock returns the clock of the machine.
func SystemClock() Clock { return systemClock{} }

type systemClock struct{}

func (systemClock) Now() time.Time { return time.Now() }

// DatabaseClock returns the time of the database. It adds the time since the last answer that had the database's time, so it
// never compares the clocks of two machines. The zero value is ready. It is safe for concurrent use.
type DatabaseClock struct {
	// Override replaces the clock of the database, for the conformance suite. Optional.
	Override Clock
	last     atomic.Pointer[clockSample]
}

// clockSample is the time of the database at one moment of this process.
type clockSample struct {
	database time.Time
	here     time.Time // with its monotonic reading
}

// maxSampleAge keeps small what the two clocks drift apart, and what a failover to another server changes.
const maxSampleAge = 10 * time.Second

// NowParameter returns the time for a statement, in microseconds since 1970. It is nil if the database must use its own clock.
func (c *DatabaseClock) NowParameter() *int64 {
	if c.Override == nil {
		return nil
	}
	now := c.Override.Now().UnixMicro()
	return &now
}

// AddSample stores the time of an answer, in microseconds since 1970. Sent is when the statement was sent.
func (c *DatabaseClock) AddSample(sent time.Time, micros int64) time.Time {
	now := time.UnixMicro(micros).UTC()
	c.last.Store(&clockSample{database: now, here: sent.Add(time.Since(sent) / 2)})
	return now
}

// CachedTime returns the time if the last sample is young enough.
func (c *DatabaseClock) CachedTime() (now time.Time, ok bool) {
	if c.Override != nil {
		return c.Override.Now().UTC().Truncate(time.Microsecond), true
	}
	last := c.last.Load()
	if last == nil {
		return time.Time{}, false
	}
	age := time.Since(last.here)
	return last.database.Add(age).Truncate(time.Microsecond), age < maxSampleAge
}
