package storeparts

import (
	"context"
	"sync"
	"time"

	"github.com/rheo-go/rheo/store/storekit"
)

// Because machines' clocks disagree, all processes time leases and retries by the database's clock. Reading it before
// every call would cost a round trip, so DatabaseClock reads it every 10 seconds and extrapolates.

// SystemClock returns the system clock.
func SystemClock() storekit.Clock { return systemClock{} }

type systemClock struct{}

func (systemClock) Now() time.Time { return time.Now() }

// DatabaseClock estimates the database's current time by adding the locally elapsed time to the last timestamp that
// the database returned, so it never compares the clocks of two machines. The zero value is ready to use, and it is
// safe for concurrent use.
//
// The database may have read its clock at any point during a round trip: if the reply "12:00:00" takes 9 seconds,
// the time is somewhere between 12:00:00 and 12:00:09. A sample therefore adjusts the estimate only if it lies
// outside that interval, and then by as little as possible.
type DatabaseClock struct {
	// Override replaces the database's clock, for the conformance suite. Optional.
	Override storekit.Clock

	mu        sync.Mutex
	database  time.Time // the database's estimated time at sampledAt
	sampledAt time.Time // the local time of the last sample, with its monotonic reading; zero before the first
	trustedAt time.Time // when a sample last confirmed the estimate
}

const (
	// maxSampleAge is how long the clock relies on one sample. It limits how far the two clocks can drift apart, and
	// how long we keep following the old server after a failover.
	maxSampleAge = 10 * time.Second
	// maxSampleDelay is the slowest round trip that still confirms the estimate, and so bounds the error of a confirmed
	// estimate.
	maxSampleDelay = 250 * time.Millisecond
)

// NowParameter returns the current time to pass to a statement, in Unix microseconds. It returns nil if the database
// should use its own clock.
func (c *DatabaseClock) NowParameter() *int64 {
	if c.Override == nil {
		return nil
	}
	now := c.Override.Now().UnixMicro()
	return &now
}

// AddSample corrects the clock using a timestamp returned by the database, in Unix microseconds, and returns that
// time. The sent argument is when the statement was sent.
func (c *DatabaseClock) AddSample(sent time.Time, micros int64) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	received := time.Now()
	delay := received.Sub(sent)
	earliest := time.UnixMicro(micros).UTC()
	latest := earliest.Add(delay)
	expected := c.timeAt(received)
	switch {
	case c.sampledAt.IsZero() || expected.Before(earliest):
		c.database = earliest
	case expected.After(latest):
		c.database = latest
	default:
		c.database = expected
	}
	c.sampledAt = received
	if delay <= maxSampleDelay {
		c.trustedAt = received
	}
	return earliest
}

// CachedTime returns the estimated time, and reports whether a recent sample has confirmed it.
func (c *DatabaseClock) CachedTime() (now time.Time, ok bool) {
	if c.Override != nil {
		return c.Override.Now().UTC().Truncate(time.Microsecond), true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sampledAt.IsZero() {
		return time.Time{}, false
	}
	return c.timeAt(time.Now()).Truncate(time.Microsecond), time.Since(c.trustedAt) < maxSampleAge
}

// Now returns the time in whole microseconds. If the cached time is stale, Now calls ask, which must read the
// database's time and pass it to AddSample. After a slow reply it asks once more. If that reply is slow too, it
// assumes that latency is high and accepts the estimate.
func (c *DatabaseClock) Now(ctx context.Context, ask func(context.Context) error) (time.Time, error) {
	const maxQuestions = 2
	for range maxQuestions {
		if now, ok := c.CachedTime(); ok {
			return now, nil
		}
		if err := ask(ctx); err != nil {
			return time.Time{}, err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trustedAt = c.sampledAt
	return c.timeAt(time.Now()).Truncate(time.Microsecond), nil
}

func (c *DatabaseClock) timeAt(moment time.Time) time.Time {
	return c.database.Add(moment.Sub(c.sampledAt))
}
