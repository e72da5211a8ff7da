package consumer

import (
	"sync"
	"sync/atomic"
	"time"
)

// This file measures the handler time per event, from which demand.go sizes the prefetch.
//
// Time is counted as it passes rather than when a handler returns, so that the prefetch shrinks as soon as handlers
// hang (TestDemandShrinks). Workers must pair each addWorking(1) with an addWorking(-1), or the handlers would seem to
// slow down forever.
//
// Earlier events say little about later ones, so the measurement is valid only while handlers keep finishing events. If
// they have been idle or stuck for a moment, it is stale, and the consumer prefetches nothing.

// Both sums are halved whenever handled reaches speedMemory, so that the average follows recent events.
const speedMemory = 200

// sharedSpeed belongs to one consumer, or to all those of a [Pool].
type sharedSpeed struct {
	mu    sync.Mutex
	speed speed
}

// speed is guarded by sharedSpeed.mu, except for handled, which changes with every event.
type speed struct {
	handled   atomic.Int64  // events
	worked    time.Duration // total across all handlers
	countedAt time.Time     // when worked was last updated
	working   int           // busy handlers; also used by the isolation and the circuit breaker

	counted    int64         // value of handled at countedAt
	progressAt time.Time     // when countWork last saw handled increase
	usualTime  time.Duration // time per event, as of progressAt
}

// countWork adds the handler time since its last call.
func (s *speed) countWork() {
	now := time.Now()
	s.worked += time.Duration(s.working) * now.Sub(s.countedAt)
	s.countedAt = now
	handled := s.handled.Load()
	if handled > s.counted {
		s.progressAt = now
		s.usualTime = s.worked / time.Duration(handled)
	}
	s.counted = handled
	if handled >= speedMemory {
		s.counted -= handled / 2
		s.handled.Add(-handled / 2)
		s.worked /= 2
	}
}

func (s *speed) addWorking(handlers int) {
	s.countWork() // count the elapsed time with the old number of handlers
	s.working += handlers
}

// isKnown reports whether any handler has returned yet.
func (s *speed) isKnown() bool { return s.handled.Load() > 0 }

func (s *speed) measurePerEvent() (perEvent time.Duration, isKnown bool) {
	s.countWork()
	handled := s.handled.Load()
	if handled == 0 {
		return 0, false
	}
	return s.worked / time.Duration(handled), true
}

// minStaleTime keeps a brief stall of the process or its database from making the speed stale.
const minStaleTime = 100 * time.Millisecond

// isStale reports whether no handler has returned for twice as long as expected. It requires d.mu.
func (d *demand) isStale() bool {
	d.speed.countWork()
	expected := d.pace.PrefetchTime() + d.speed.usualTime*time.Duration(d.perCall)
	return time.Since(d.speed.progressAt) >= max(2*expected, minStaleTime)
}

// isStuck reports whether all handlers are busy, and none has returned for unusually long.
func (d *demand) isStuck() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.speed.working >= d.handlers && d.isStale()
}

func (d *demand) noteHandled(events int) { d.speed.handled.Add(int64(events)) }

// addWorking takes 1 when a worker becomes busy, and -1 when it ends or waits for events or a slot. A pool counts its
// permits instead.
func (d *demand) addWorking(handlers int) {
	if d.isInPool {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.speed.addWorking(handlers)
}

func (d *demand) hasFreeHandler() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.speed.working < d.handlers
}

// timePerEvent returns the recent handler time per event, or 0 until a handler has returned.
func (d *demand) timePerEvent() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	perEvent, _ := d.speed.measurePerEvent()
	return perEvent
}
