package consumer

import (
	"sync/atomic"
	"time"
)

// A consumer sizes its prefetch by how long its handlers need for an event (demand.go). This file measures that: the time that all handlers have
// worked, divided by the events that they have handled.
//
// It counts time while it passes, and not when a handler returns. So the prefetch shrinks as soon as handlers hang (TestDemandShrinks). Workers must
// pair each addWorking(1) with an addWorking(-1), or the handlers would seem to become slower forever.
//
// The speed of earlier events says little about the next ones. So it counts only while the handlers keep finishing
// events. If they have been idle or stuck for a moment, the speed is stale, and the consumer prefetches nothing.

// speedMemory is the number of events after which both sums are halved, so that the average follows the recent events.
const speedMemory = 200

// speed has the sums. The lock of its demand guards all but handled, which each event changes.
type speed struct {
	handled   atomic.Int64  // events
	worked    time.Duration // by all handlers together
	countedAt time.Time     // until when worked is counted
	working   int           // how many handlers work now; the isolation and the circuit breaker rely on it, too

	counted    int64         // the value of handled at countedAt
	progressAt time.Time     // when countWork has last found more handled events
	usualTime  time.Duration // for one event, at progressAt
}

// countWork adds the time that the handlers have worked since the last call.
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

// isKnown reports whether a handler has returned yet.
func (s *speed) isKnown() bool { return s.handled.Load() > 0 }

// measurePerEvent returns how long the handlers have recently worked on one event.
func (s *speed) measurePerEvent() (perEvent time.Duration, isKnown bool) {
	s.countWork()
	handled := s.handled.Load()
	if handled == 0 {
		return 0, false
	}
	return s.worked / time.Duration(handled), true
}

// minStaleTime keeps a short pause of the process or of its database from making the speed stale.
const minStaleTime = 100 * time.Millisecond

// isStale reports whether no handler has returned for twice as long as expected. The caller holds the lock.
func (d *demand) isStale() bool {
	d.speed.countWork()
	expected := d.pace.PrefetchTime() + d.speed.usualTime*time.Duration(d.perCall)
	return time.Since(d.speed.progressAt) >= max(2*expected, minStaleTime)
}

// isStuck reports whether all handlers work, and the speed is stale.
func (d *demand) isStuck() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.speed.working >= d.handlers && d.isStale()
}

// noteHandled notes that a handler has returned from so many events.
func (d *demand) noteHandled(events int) { d.speed.handled.Add(int64(events)) }

// addWorking takes 1 if a handler begins to work, and -1 if it waits for events or a place, or ends.
func (d *demand) addWorking(handlers int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.speed.countWork() // first, with the old number of handlers
	d.speed.working += handlers
}

func (d *demand) hasFreeHandler() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.speed.working < d.handlers
}

// timePerEvent returns how long the handlers have recently worked on one event, or 0 before the first one has returned.
func (d *demand) timePerEvent() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	perEvent, _ := d.speed.measurePerEvent()
	return perEvent
}
