package breaker

import (
	"cmp"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// If a call hangs for 30 seconds, one such event in three seconds takes all of ten handlers. So slow and failing events
// wait in a short queue, and get only the handlers that healthy events leave. This file decides which of them begin, and
// which are deferred. All its functions need the lock.

const (
	// The retry budget grows by one call in each probeInterval, and by successCredit with each probe that succeeds.
	probeInterval = 1400 * time.Millisecond
	successCredit = 3
	// If a circuit stays open for goneTime while other events succeed, its calls cost only goneCost. Otherwise a large
	// backlog would need weeks to use up its attempts.
	goneTime = time.Hour
	goneCost = 0.1

	// queueTime is how long an event waits in the queue before another process may try it.
	queueTime = 10 * time.Second
	// maxRest limits the waits that grow with the time of a failed call.
	maxRest = 30 * time.Second
	// After recoveryCalls quick successes in a row, the queue is worked off and not deferred.
	recoveryCalls = 3
)

type bulkhead struct {
	queue, running []probe
	turns          map[lane]time.Time // when each has last begun a call
	tries          int                // for the log

	budget     float64
	refilledAt time.Time
	restUntil  time.Time // of the handlers that probes get although none is spare

	quickSuccesses int // of probes, in a row
	lastResult     time.Time
}

// probe is a slow or failing event.
type probe struct {
	*lease.Lease
	state       circuits.State
	cause       *circuits.Circuit
	keyFailures int // in a row
}

// A lane has the probes that wait for the same kind of reason. Lanes take turns, and each has its own room in the queue.
// So neither a thousand failing keys nor an old backlog displace the new event that would close the circuit of a type.
type lane struct {
	state       circuits.State
	field       circuits.Field
	wasDeferred bool
}

func (p *probe) lane() lane { return lane{p.state, p.cause.Field, p.Token.WasHeld} }

// compare orders lanes that have had their turn at the same time: new events go first.
func (l lane) compare(other lane) int {
	switch {
	case l.wasDeferred == other.wasDeferred:
		return cmp.Or(cmp.Compare(l.state, other.state), cmp.Compare(l.field, other.field))
	case l.wasDeferred:
		return 1
	}
	return -1
}

// compare lets lanes take turns, and the circuits within a lane. Then it prefers the event that is likeliest to work.
func (h *bulkhead) compare(x, y probe) int {
	if x.lane() != y.lane() {
		return cmp.Or(h.turns[x.lane()].Compare(h.turns[y.lane()]), x.lane().compare(y.lane()))
	}
	byAge := cmp.Or(y.Event.Timestamp.Compare(x.Event.Timestamp), cmp.Compare(y.Event.Sequence, x.Event.Sequence))
	if x.state == circuits.Slow && !x.Token.WasHeld { // new events that are only slow keep their order
		byAge = -byAge
	}
	return cmp.Or(
		x.cause.TriedAt().Compare(y.cause.TriedAt()),
		cmp.Compare(x.keyFailures, y.keyFailures),
		cmp.Compare(x.Event.Attempt, y.Event.Attempt),
		byAge,
	)
}

// add queues an event.
func (h *bulkhead) add(l *lease.Lease) {
	l.SetProbe(true)
	h.queue = append(h.queue, probe{Lease: l})
}

// noteResult notes how the call of a probe has ended.
func (h *bulkhead) noteResult(call *circuits.Call, hasFailed bool, now time.Time) {
	h.lastResult = now
	h.quickSuccesses++
	if hasFailed || call.IsSlow {
		h.quickSuccesses = 0
	}
	if hasFailed {
		h.restUntil = now.Add(min(call.Took, maxRest))
	} else {
		h.budget += successCredit
	}
}

func (h *bulkhead) isRecovering(now time.Time) bool {
	return h.quickSuccesses >= recoveryCalls && now.Sub(h.lastResult) < time.Second
}

// updateQueue looks up the circuits of the queued events. It removes and returns the events that are healthy again.
func (b *Breaker) updateQueue(now time.Time) (healthy []*lease.Lease) {
	h := &b.bulkhead
	for i := range h.queue {
		p := &h.queue[i]
		p.state, p.cause = b.findCircuit(p.Lease, now)
		p.keyFailures = b.circuits.CountFailures(p.Key)
		if p.state == circuits.Closed && p.IsQueued() {
			p.SetProbe(false)
			healthy = append(healthy, p.Lease)
		}
	}
	h.queue = slices.DeleteFunc(h.queue, func(p probe) bool { return p.IsDecided() || p.state == circuits.Closed })
	h.running = slices.DeleteFunc(h.running, probe.IsDecided)
	return healthy
}

// measureUse collects the inputs of countRoom.
func (b *Breaker) measureUse(now time.Time) handlerUse {
	h := &b.bulkhead
	handlers, slowLimit := b.config.Capacity()
	use := handlerUse{
		handlers:         handlers,
		slowLimit:        slowLimit,
		busy:             b.config.CountBusy(),
		slow:             b.countSlow(),
		probes:           len(h.running),
		healthyLoad:      b.speed.MeasureLoad(now),
		isHealthyWaiting: b.fetches.hasHealthyWaiting,
		isRecovering:     h.isRecovering(now),
		isResting:        now.Before(h.restUntil),
	}
	for _, p := range h.running {
		if p.state == circuits.Open {
			use.failingProbes++
		}
	}
	return use
}

// takeProbes removes up to most events from the queue that may begin now, and returns them.
func (b *Breaker) takeProbes(most int, now time.Time) (taken []*lease.Lease) {
	h := &b.bulkhead
	refilled := min(h.budget+now.Sub(h.refilledAt).Seconds()/probeInterval.Seconds(), 1)
	h.budget = min(max(h.budget, refilled), circuits.Threshold)
	h.refilledAt = now
	room, roomForFailing := countRoom(b.measureUse(now))
	for len(taken) < min(room, most) {
		best := -1
		for i, p := range h.queue {
			mayBegin := p.state == circuits.Slow || roomForFailing > 0 && h.budget > 0
			if mayBegin && (best < 0 || h.compare(p, h.queue[best]) < 0) {
				best = i
			}
		}
		if best < 0 {
			break
		}
		p := h.queue[best]
		if p.state == circuits.Open {
			roomForFailing--
			h.budget -= b.chooseCost(p.cause)
		}
		h.tries++
		h.turns[p.lane()] = now
		p.cause.NoteTry(now)
		h.queue = slices.Delete(h.queue, best, best+1)
		h.running = append(h.running, p)
		taken = append(taken, p.Lease)
	}
	return taken
}

func (b *Breaker) chooseCost(c *circuits.Circuit) float64 {
	if b.circuits.LastSuccess.Sub(c.Since) > goneTime && b.circuits.Everything.State == circuits.Closed {
		return goneCost
	}
	return 1
}

// chooseLaneSize returns how many events of one lane may wait.
func (b *Breaker) chooseLaneSize() int {
	handlers, _ := b.config.Capacity()
	return max(handlers, circuits.Threshold)
}

// trimQueue keeps up to most events, and defers the events that have no room or have waited for too long.
func (b *Breaker) trimQueue(most int, now time.Time) (deferred []lease.Settlement) {
	h := &b.bulkhead
	laneSize := b.chooseLaneSize()
	slices.SortFunc(h.queue, h.compare)
	limitsKeys := b.config.Owner.DescribeGroup().LimitsKeys
	kept := make(map[lane]int)
	for _, p := range h.queue {
		if most > 0 && kept[p.lane()] < laneSize && p.TimeSinceFetch() < p.chooseQueueTime(limitsKeys, now) {
			most--
			kept[p.lane()]++
		} else if p.GiveBack() {
			decision := lease.Decision{Outcome: store.Release, Delay: b.planDeferral(p, now), IsDeferred: true}
			deferred = append(deferred, lease.Settlement{Lease: p.Lease, Decision: decision})
		}
	}
	h.queue = slices.DeleteFunc(h.queue, probe.IsDecided)
	return deferred
}

// chooseQueueTime returns how long an event may stay in the queue.
func (p *probe) chooseQueueTime(limitsKeys bool, now time.Time) time.Duration {
	untilTurn := min(p.cause.Took, maxRest) // the probes before it may hang
	switch {
	case p.state == circuits.Slow:
		return queueTime
	case limitsKeys && p.cause.Field != circuits.Key && now.Sub(p.cause.TriedAt()) < queueTime:
		// A queued event counts against MaxPerKey, and would block the healthy events of its key. That is worthwhile only
		// if its circuit gets no probes otherwise.
		return 0
	case p.Token.WasHeld && !p.Token.WasWoken: // more like it will come
		return 2*probeInterval + untilTurn
	}
	return queueTime + untilTurn
}
