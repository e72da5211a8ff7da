package breaker

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// If calls hang for 30 seconds, one such event every three seconds is enough to occupy ten handlers. Slow and failing
// events therefore wait in a short queue as "probes", and get only the handlers that healthy events leave free. This
// file decides which probes start, and which are deferred (returned to the store with a delay). Its functions all need
// the breaker's lock.

const (
	// The retry budget limits calls for open circuits. It grows by one call per probeInterval, and by successCredit
	// calls for each successful probe.
	probeInterval = 1400 * time.Millisecond
	successCredit = 3
	// If a circuit has been open for goneTime while other events succeed, its probes cost only goneCost of the budget
	// each. Otherwise a large backlog of permanently failing events would take weeks to become dead letters.
	goneTime = time.Hour
	goneCost = 0.1

	// queueTime is how long an event waits in the queue before it is deferred, so that another process can try it.
	queueTime = 10 * time.Second
	// maxRest caps the waits that depend on how long a failed call took.
	maxRest = 30 * time.Second
	// After recoveryCalls consecutive quick successes, queued events wait for a handler instead of being deferred.
	recoveryCalls = 3

	// A key with at most rareEvents queued during an incident may be a healthy customer inside a failing backlog, so
	// its events are probed first (TestRareKeysInsideBacklog). maxCountedKeys bounds the memory for these counts.
	rareEvents     = 5
	maxCountedKeys = 20_000
)

type bulkhead struct {
	queue, running []probe
	turns          map[lane]time.Time // when each lane last started a call
	eventsByKey    map[string]int     // new events that were queued in this incident
	samples        samples            // where this incident's probes were in the log
	tries          int                // probes started, for the log

	budget     float64
	refilledAt time.Time
	restUntil  time.Time // after a failed probe, probes get only spare handlers until this time

	quickSuccesses int // consecutive quick successes of probes
	lastResult     time.Time
}

type probe struct {
	*lease.Lease
	state    circuits.State
	cause    *circuits.Circuit
	keyRank  int   // lower goes first: the key's consecutive failures, plus one unless the key is rare
	distance int64 // from the nearest earlier probe; greater goes first
}

// succeeds reports whether events like this one are known to succeed, only slowly.
func (p *probe) succeeds() bool { return p.cause.SlowTime > 0 && p.cause.Field != circuits.Earlier }

// isSampled reports whether the event is part of a backlog that fails quickly. Calls that hang allow too few probes for
// a sample.
func (p *probe) isSampled() bool {
	return p.Token.WasHeld && p.state == circuits.Open && !p.cause.Hangs()
}

// A lane groups the probes that are queued for the same kind of reason, such as a failing key. Lanes are served
// round-robin and have separate size limits, so that neither a thousand failing keys nor an old backlog can displace
// the new event whose success would close a type's circuit. The retries of the events that opened a circuit have a lane
// too, because they are the only calls that succeed if every event fails just once.
type lane struct {
	state  circuits.State
	field  circuits.Field
	origin origin
}

// origin says why an event was due.
type origin int

const (
	newEvent origin = iota
	ordinaryRetry
	deferredEvent
)

func (p *probe) lane() lane {
	l := lane{p.state, p.cause.Field, newEvent}
	switch {
	case p.Token.WasHeld:
		l.origin = deferredEvent
	case p.Event.Attempt > 1 && p.state == circuits.Open && p.cause.Field != circuits.Key:
		l.origin = ordinaryRetry
	}
	return l
}

// compare breaks ties between lanes, in favour of new events.
func (l lane) compare(other lane) int {
	return cmp.Or(cmp.Compare(l.origin, other.origin), cmp.Compare(l.state, other.state), cmp.Compare(l.field, other.field))
}

// compare orders probes so that lanes take turns, as do the circuits within a lane. Within a circuit, the event that is
// most likely to succeed comes first.
func (h *bulkhead) compare(x, y probe) int {
	if x.lane() != y.lane() {
		return cmp.Or(h.turns[x.lane()].Compare(h.turns[y.lane()]), x.lane().compare(y.lane()))
	}
	byAge := cmp.Or(y.Event.Timestamp.Compare(x.Event.Timestamp), cmp.Compare(y.Event.Sequence, x.Event.Sequence))
	if x.state == circuits.Slow && (!x.Token.WasHeld || x.cause.Field != circuits.Earlier) { // merely slow events stay in log order
		byAge = -byAge
	}
	return cmp.Or(
		x.cause.TriedAt().Compare(y.cause.TriedAt()),
		cmp.Compare(x.keyRank, y.keyRank),
		cmp.Compare(x.Event.Attempt, y.Event.Attempt),
		cmp.Compare(y.distance, x.distance),
		byAge,
	)
}

func (h *bulkhead) add(l *lease.Lease) {
	l.SetProbe(true)
	h.queue = append(h.queue, probe{Lease: l})
	if !l.Token.WasHeld && len(h.eventsByKey) < maxCountedKeys {
		h.eventsByKey[strings.Clone(l.Key)]++ // without the copy, the key could keep a large reply in memory
	}
}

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

// hasBudget reports whether the retry budget allows a probe for an open circuit. Other lanes can use up the whole
// budget, which would hold up a lone event that is likely to succeed. A lane that has not started a call for a while may
// therefore overdraw the budget by one call (TestIdleLaneBorrowsOneCall).
func (h *bulkhead) hasBudget(l lane, now time.Time) bool {
	isIdle := now.Sub(h.turns[l]) > 2*probeInterval
	return h.budget > 0 || isIdle && h.budget > -1
}

func (h *bulkhead) isRecovering(now time.Time) bool {
	return h.quickSuccesses >= recoveryCalls && now.Sub(h.lastResult) < time.Second
}

// updateQueue refreshes the state of each queued event, and removes and returns the events that are healthy again.
func (b *Breaker) updateQueue(now time.Time) (healthy []*lease.Lease) {
	h := &b.bulkhead
	for i := range h.queue {
		p := &h.queue[i]
		p.state, p.cause = b.findCircuit(p.Lease, now)
		p.keyRank = b.circuits.CountFailures(p.Key)
		if p.state == circuits.Open && h.eventsByKey[p.Key] > rareEvents {
			p.keyRank++
		}
		p.distance = 0
		if p.isSampled() {
			p.distance = h.samples.measureDistance(p.Event.Sequence)
		}
		if p.state == circuits.Closed && p.IsQueued() {
			p.SetProbe(false)
			healthy = append(healthy, p.Lease)
		}
	}
	h.queue = slices.DeleteFunc(h.queue, func(p probe) bool { return p.IsDecided() || p.state == circuits.Closed })
	h.running = slices.DeleteFunc(h.running, probe.IsDecided)
	return healthy
}

func (b *Breaker) measureUse(now time.Time) handlerUse {
	h := &b.bulkhead
	use := handlerUse{
		Capacity:         b.config.Capacity(),
		busy:             b.config.CountBusy(),
		slow:             b.countSlow(),
		probes:           len(h.running),
		healthyLoad:      b.speeds.MeasureLoad(now),
		isHealthyWaiting: b.fetches.hasHealthyWaiting,
		isCaughtUp:       b.fetches.isCaughtUp || b.config.Leases.CountFree() == 0,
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

// takeProbes removes and returns the queued events that may start now, but no more than most.
func (b *Breaker) takeProbes(most int, now time.Time) (taken []*lease.Lease) {
	h := &b.bulkhead
	refilled := min(h.budget+now.Sub(h.refilledAt).Seconds()/probeInterval.Seconds(), 1)
	h.budget = min(max(h.budget, refilled), circuits.Threshold)
	h.refilledAt = now
	room := countRoom(b.measureUse(now))
	for len(taken) < most {
		best := -1
		for i, p := range h.queue {
			mayBegin := len(taken) < room.afterFailure && room.whileOpen > 0 && h.hasBudget(p.lane(), now)
			if p.state == circuits.Slow {
				mayBegin = len(taken) < room.afterFailure || len(taken) < room.afterSuccess && p.cause.CountFailures() == 0
			}
			if mayBegin && (best < 0 || h.compare(p, h.queue[best]) < 0) {
				best = i
			}
		}
		if best < 0 {
			break
		}
		p := h.queue[best]
		if p.state == circuits.Open {
			room.whileOpen--
			h.budget -= b.chooseCost(p.cause)
		}
		if p.isSampled() {
			h.samples.add(p.Event.Sequence)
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

func (b *Breaker) chooseLaneSize() int {
	return max(b.config.Capacity().Handlers, circuits.Threshold)
}

// trimQueue shrinks the queue to no more than most events. It returns deferrals for the events that don't fit or have
// waited too long.
func (b *Breaker) trimQueue(most int, now time.Time) (deferred []lease.Settlement) {
	h := &b.bulkhead
	laneSize := b.chooseLaneSize()
	slices.SortFunc(h.queue, h.compare)
	limitsKeys := b.config.Owner.DescribeGroup().LimitsKeys
	kept := make(map[lane]int)
	var excess []probe
	for _, p := range h.queue {
		wait := p.chooseQueueTime(limitsKeys, now)
		if p.succeeds() && b.backlog.polled.Peers == 0 { // no other process could start it sooner
			wait = max(wait, min(p.cause.SlowTime, maxRest)+time.Second)
		}
		if most > 0 && kept[p.lane()] < laneSize && p.TimeSinceFetch() < wait {
			most--
			kept[p.lane()]++
		} else if p.GiveBack() {
			p.distance = 0 // neighbours in the log must be deferred together, to share a delay
			excess = append(excess, p)
		}
	}
	slices.SortFunc(excess, h.compare)
	isYielding := b.choosePace(now) == OneInRound
	for _, p := range excess {
		decision := lease.Decision{Outcome: store.Release, Delay: b.planDeferral(p, now), IsDeferred: true}
		if isYielding && p.Event.Attempt == 1 { // another process can try it, and may have no reason to wake it again
			decision.Delay = minDelay
		}
		deferred = append(deferred, lease.Settlement{Lease: p.Lease, Decision: decision})
	}
	h.queue = slices.DeleteFunc(h.queue, probe.IsDecided)
	return deferred
}

func (p *probe) chooseQueueTime(limitsKeys bool, now time.Time) time.Duration {
	untilTurn := min(p.cause.Took, maxRest) // the probes ahead of this one may hang
	switch {
	case p.state == circuits.Slow:
		return queueTime
	case limitsKeys && p.cause.Field != circuits.Key && now.Sub(p.cause.TriedAt()) < queueTime:
		// A queued event counts against MaxPerKey and blocks its key's healthy events, so defer it at once. Its circuit
		// has had a recent probe anyway.
		return 0
	case p.Token.WasHeld && !p.Token.WasWoken: // another deferred event will soon be due
		return 2*probeInterval + untilTurn
	}
	return queueTime + untilTurn
}
