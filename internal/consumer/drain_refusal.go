package consumer

import (
	"cmp"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// An event whose transaction got no connection hasn't had its attempt. A consumer simply retries it, but a drain would
// leave it to its next run, even if the database was only restarting. For the first seconds of an outage, a drain
// therefore waits for such retries as it waits for a short throttle. Its handlers stay free for other events meanwhile.
//
// The drain can't tell databases apart, so it waits for an event only while two periods last:
//
//   - The outage's, which starts again when any backlog event gets a connection. It ends the drain if nothing works.
//   - The event's own, which starts again only when a refused event gets a connection. It keeps a database that stays
//     down from being retried for as long as a healthy one has work.

// drainRefusalTime is how long a drain keeps retrying events whose database refuses connections.
const drainRefusalTime = 10 * time.Second

// drainRefusals tracks the events that are still without a connection. Drain.mu guards it.
type drainRefusals struct {
	events      map[store.Place]time.Time // when each event's own period began
	awaited     map[store.Place]bool      // events whose retry the drain will wait for, until the store has their release
	lastReason  string                    // empty if another kind of failure has followed
	firstAt     time.Time                 // when the outage's period began
	lastAt      time.Time                 // when the latest refusal happened
	recoveredAt time.Time                 // when a refused event last got a connection
}

// noteRefusal remembers an event whose call got no connection, and forgets it when it gets one or is finished.
func (d *Drain) noteRefusal(s *lease.Settlement) {
	r := &d.refusals
	place := s.Lease.Place()
	if s.Decision.IsExcused {
		r.add(place, s.Decision.Reason)
		return
	}
	_, wasRefused := r.events[place]
	isConnected := s.Lease.OpenTx.HasBegun() // the handler may have returned before its transaction
	isFinished := !s.Decision.ComesAgain()
	if isConnected || isFinished {
		delete(r.events, place)
	}
	// New events and repeated retries start no period again, or they could keep the drain running.
	isProgress := !d.tried[place] || isFinished
	if isConnected && isProgress && d.wasInLog(s.Lease) {
		r.firstAt = time.Time{}
		if wasRefused {
			r.recoveredAt = time.Now()
		}
	}
}

// add records that an event's call got no connection.
func (r *drainRefusals) add(place store.Place, reason string) {
	now := time.Now()
	if len(r.events) == 0 && now.Sub(r.lastAt) >= drainRefusalTime { // nothing links this to an earlier outage
		r.firstAt = time.Time{}
	}
	if !r.events[place].After(r.recoveredAt) {
		r.events[place] = now
	}
	r.lastAt = now
	r.lastReason = reason
}

// noteOtherFailure keeps an earlier refusal from being reported as the last error.
func (r *drainRefusals) noteOtherFailure() { r.lastReason = "" }

// awaitRefused reports whether the drain will wait for the retry of a refused event. If so, it may shorten the backoff,
// which can be longer than the whole drain.
func (d *Drain) awaitRefused(s *lease.Settlement) bool {
	decision := &s.Decision
	r := &d.refusals
	place := s.Lease.Place()
	r.firstAt = cmp.Or(r.firstAt, time.Now())
	if time.Since(r.firstAt) >= drainRefusalTime || time.Since(r.events[place]) >= drainRefusalTime {
		return false
	}
	if decision.IsBackoff {
		decision.Delay = min(decision.Delay, drainIdleTime)
	}
	if decision.Delay > drainIdleTime { // the handler has asked for this delay
		return false
	}
	r.awaited[place] = true
	return true
}

// beginRetryWait starts the wait that awaitRefused has chosen, if any. It runs when the store has accepted the release,
// because the delay only begins then, and the store may be in the database that is restarting.
func (d *Drain) beginRetryWait(s *lease.Settlement) {
	place := s.Lease.Place()
	if !d.refusals.awaited[place] {
		return
	}
	delete(d.refusals.awaited, place)
	wait := s.Decision.Delay
	if d.owner.hasIncident() { // the retry has to wait for the circuit breaker's next probe
		wait = drainProbeTime
	}
	d.throttles.await(time.Now().Add(wait))
}

// addRefused counts the events that are still without a connection as failed.
func (d *Drain) addRefused(counts *DrainCounts) {
	for place := range d.refusals.events {
		if !d.failed[place] {
			counts.Failed++
		}
	}
	if len(d.refusals.events) > 0 {
		counts.LastError = cmp.Or(d.refusals.lastReason, counts.LastError)
	}
}
