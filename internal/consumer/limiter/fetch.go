package limiter

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/reasons"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// This file keeps a consumer from fetching events that a rate limit, throttle or pause would make it give back. It fetches only while the group may get
// events, and only a burst of them (rates.Share: 10 at 100 a second). This saves store calls, and admit.go decides which events reach a handler.
// But NoteFetch is how the limiter learns of new limits and that the group is not paused, so a run that waits fetches, too.
//
// If twenty processes fetched each time the group's rate allows an event, nineteen would give theirs back. So the process that has last charged the group
// (used its quota) fetches for the next time, too. The others poll the store with exponential backoff, and step in if quota is unused.

const (
	// pollInterval is the longest time between two reads of a group that waits. An operator may end the wait, or change the rate.
	// It also paces the reads for closed keys and for places.
	pollInterval = time.Second
	// ownerLead is how long a process that keeps losing leaves free quota to the one that has charged last. A rate makes up for a delay of 100 ms, so
	// none is lost. Without it and contentionBackoff, all processes would fetch for each event (TestProcessesDoNotAllCompeteForARate).
	ownerLead = 50 * time.Millisecond
	// peerLead is how long a process whose calls all fail leaves free quota to the others. They poll within that time.
	peerLead = pollInterval * 3 / 2
	// maxQueuedNew is how many new events one fetch may put into the store's queues, one for each key: 20 fetches reach a key behind a backlog of 100,000.
	maxQueuedNew = 5000
)

var contentionBackoff = timing.Backoff{Min: 10 * time.Millisecond, Max: pollInterval}

// groupWait says when the group as a whole may get events again. It follows from the group's record: its used quota and its throttle in the store.
type groupWait struct {
	mustWait bool           // at the last read, the group had to wait
	pollAt   time.Time      // no read or fetch is useful before
	reason   reasons.Reason // for pollAt
	ownStart rates.Time     // when this process last charged the group; the record has the same Start until another process does
	losses   int            // how many reads in a row have found the rate used up by another process
}

// noteOwnCharge ends the backoff, because this process has won the quota.
func (w *groupWait) noteOwnCharge(start rates.Time) { *w = groupWait{ownStart: start} }

// backOff delays the next poll after some failed calls in a row.
func (w *groupWait) backOff(failures int) {
	w.reason = reasons.StoreFails
	w.pollAt = time.Now().Add(timing.StoreBackoff.Delay(failures))
}

// planPoll sets groupWait from a state of the group that was just read or written.
func (m *Limiter) planPoll(s *rates.Snapshot) {
	w := &m.groupWait
	state := s.States[rates.Group]
	until := m.rule.Until(rates.Group, state, s.Now)
	yields := m.yields.Load()
	w.reason = reasons.GroupRate
	if yields {
		w.reason = reasons.YieldsRate
		until = max(until, m.rule.RateUntil(rates.Group, state, s.Now).Add(peerLead))
	} else if w.losses > 1 { // after a single loss, it still competes
		until = until.Add(ownerLead)
	}
	w.mustWait = until > s.Now
	wait := min(until.Sub(m.clock.now()), pollInterval)
	switch {
	case !w.mustWait:
		wait = 0
	case yields: // if all processes fail, each gets an even chance to find out that it works again
		wait += rand.N(ownerLead)
	case m.group.HasOwnPartitions: // others may never fetch its partitions, so it always competes for the quota, with an even chance
		wait += rand.N(ownerLead)
	case state.Start != w.ownStart: // another process has charged the group last
		w.losses++
		wait += contentionBackoff.Delay(w.losses)
	}
	w.pollAt = time.Now().Add(min(wait, pollInterval))
}

// lastFetch describes the latest fetch. From closed and isOrdered, refuseBatch (admit.go) also decides whether it gives
// an event back with a delay.
type lastFetch struct {
	at        time.Time
	closed    map[string]int64 // the keys that it has asked the store to skip, and until when (closed.go)
	isOrdered bool             // by partition, so that keys have no queues
	hasMore   bool             // it has left new events that it could have queued
}

// Plan says what to fetch.
type Plan struct {
	Max    int            // 0 if nothing
	Reason reasons.Reason // why Max is less than the run wants
	Turns  *store.Turns   // asks the store to queue events by key, and serve the keys round-robin; usually nil without limits
	// Retry is when to ask again if Max is 0. Also ask after each TakeStep, which does the limiter's due work, and when [Config].Room gets a value.
	Retry timing.Deadline
	// HasNoPlace is true if the run has no share of MaxConcurrent. [SemaphoreConfig].Events says when it gets one.
	HasNoPlace bool
	// HasBacklog is true if the run has found that its keys have backlogs; see [Plan.WithRoundRobin].
	HasBacklog bool
}

// LeasesNothing reports whether the fetch only puts new events into the queues of their keys.
func (p Plan) LeasesNothing() bool { return p.Turns != nil && p.Turns.PerKey == 0 }

// WithRoundRobin returns a plan that serves all keys in turn. It queues new events much faster than it leases
// them, which finds a small key early, but does not make the handlers wait until the whole backlog is queued.
func (p Plan) WithRoundRobin() Plan {
	const queuedPerLease = 20
	turns := store.Turns{PerKey: store.MaxBatch}
	if p.Turns != nil {
		turns = *p.Turns
	}
	turns.New = max(turns.New, min(queuedPerLease*p.Max, maxQueuedNew))
	p.Turns = &turns
	p.HasBacklog = true
	return p
}

// BeginWithin returns the time within which fetched events should begin, so that the deadlines from admit.go are met. It returns false if there are no limits.
func (m *Limiter) BeginWithin() (time.Duration, bool) {
	const (
		usual = 250 * time.Millisecond
		// The next fetch begins when half of the events are left, and that half must outlast it even if it is twice as slow.
		fetches = 4
	)
	prefetch := max(usual, fetches*m.config.FetchTime())
	return min(prefetch, m.rule.Lateness()/2), m.IsLimited()
}

// PlanFetch returns how many of the wanted events may be fetched now. The handlers can take perKey of one key.
// An error comes from the store. The caller need only decide whether it ends the run.
func (m *Limiter) PlanFetch(ctx context.Context, wanted, perKey int) (Plan, error) {
	switch {
	case wanted == 0 && m.hasMaxConcurrent():
		return m.planWithoutPlace(), m.group.Records.Unsupported
	case wanted == 0:
		return Plan{}, nil
	case m.hasUnsaved(): // until a throttle is in the store (throttle.go), its events would come again and again
		return Plan{Reason: reasons.SavingThrottle}, nil
	case !m.IsLimited():
		return Plan{Max: wanted}, nil
	}
	m.yields.Store(m.rule.HasRate() && m.config.Yields(ctx))
	hasGroupRate := m.rule.Rate.Events > 0 // a rate for each key does not stop fetches
	mayFetch := !m.admitted.awaitsCheck() && !time.Now().Before(m.groupWait.pollAt)
	if mayFetch && (hasGroupRate || m.groupWait.mustWait || len(m.listLongWaits()) > 0) { // an operator may have ended a key's long wait
		if err := m.callStore(ctx, m.refreshWaits); err != nil {
			return Plan{Reason: reasons.StoreFails, Retry: timing.At(m.groupWait.pollAt)}, err
		}
	}
	switch {
	case mayFetch && !m.groupWait.mustWait:
		return m.planTurns(wanted, perKey), nil
	case hasGroupRate && (m.lastFetch.hasMore || time.Since(m.lastFetch.at) >= pollInterval):
		return m.planQueueing(), nil
	case m.admitted.awaitsCheck(): // those events go first, in a later TakeStep
		return Plan{Reason: reasons.AwaitingQuota}, nil
	}
	return Plan{Reason: m.groupWait.reason, Retry: timing.At(m.groupWait.pollAt)}, nil
}

// planQueueing returns a fetch that leases nothing. It reports new limits, and gives new keys their position in the
// queue, even behind a large backlog.
func (m *Limiter) planQueueing() Plan {
	m.lastFetch = lastFetch{at: time.Now()}
	return Plan{Max: 1, Turns: &store.Turns{New: maxQueuedNew, PerKey: 0}}
}

// planWithoutPlace is for a run that can take no events under MaxConcurrent. It must still learn of a new limit.
func (m *Limiter) planWithoutPlace() Plan {
	if m.lastFetch.hasMore || m.config.Places.isLimitStale() && time.Since(m.lastFetch.at) >= pollInterval {
		return m.planQueueing()
	}
	return Plan{Retry: timing.After(pollInterval), HasNoPlace: m.config.Places.lacksShare()}
}

// planTurns returns a fetch in which keys take turns, and none gets more events than may go together.
func (m *Limiter) planTurns(wanted, perKey int) Plan {
	plan := Plan{Max: min(wanted, rates.Share(m.rule.Rate)), Reason: reasons.GroupRate}
	m.lastFetch.closed = m.listClosed()
	plan.Turns = &store.Turns{New: plan.Max, PerKey: min(perKey, rates.Share(m.rule.PerKey)), Closed: m.lastFetch.closed}
	if m.rule.HasRate() || m.hasMaxConcurrent() || m.lastFetch.hasMore { // otherwise it looks ahead only to get past keys that wait
		plan.Turns.New = maxQueuedNew
	}
	return plan
}

// NoteFetch takes the result of a fetch that began at the given time, and has leased so many events.
func (m *Limiter) NoteFetch(plan Plan, began time.Time, leased int, report *store.FetchReport) {
	m.adoptLimits(report.Limits, began)
	m.lastFetch.at = time.Now()
	m.lastFetch.isOrdered = report.Ordering == "partition"
	mustLookAhead := leased < plan.Max || m.rule.Rate.Events > 0 || m.hasMaxConcurrent() // otherwise a full fetch gets to the other keys by itself
	m.lastFetch.hasMore = report.Skipped > 0 && !report.LeavesNothing && mustLookAhead   // Skipped is not 0 if the fetch has left new events unqueued
	if leased > 0 {
		m.setStatus(true, began) // a paused group delivers nothing (begin.go)
	}
}
