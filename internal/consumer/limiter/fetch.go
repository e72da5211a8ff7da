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

// This file avoids fetching events that a rate limit, throttle or pause would force us to release. A consumer fetches
// only while the group has quota, and at most one burst (rates.Share). This only saves store calls; admit.go enforces
// the limits. A waiting consumer still fetches occasionally, because that is how it learns of new limits.
//
// If twenty processes fetched whenever the rate allowed an event, nineteen would have to release theirs. The process
// that last used the group's quota therefore also fetches the next event. The others poll with exponential backoff, and
// step in if quota goes unused.

const (
	// pollInterval is the longest time between reads of a waiting group, whose limits an operator may change. It also
	// paces the reads for closed keys and concurrency slots.
	pollInterval = time.Second
	// ownerLead is the head start that other processes give to the one that last used the group's quota. No quota is
	// lost, because a rate makes up for delays of 100 ms. Without this and contentionBackoff, all processes would fetch
	// for every event (TestProcessesDoNotAllCompeteForARate).
	ownerLead = 50 * time.Millisecond
	// peerLead is how long a process whose calls all fail leaves quota unused, so that its peers can poll first.
	peerLead = pollInterval * 3 / 2
	// maxQueuedNew is how many new events one fetch may move into the store's per-key queues. It takes 20 fetches to
	// reach a key behind a backlog of 100,000.
	maxQueuedNew = 5000
)

var contentionBackoff = timing.Backoff{Min: 10 * time.Millisecond, Max: pollInterval}

// groupWait tracks when the group's own rate and throttle will allow events again.
type groupWait struct {
	mustWait bool           // as of the last read
	pollAt   time.Time      // reading or fetching earlier is pointless
	reason   reasons.Reason // why we wait until pollAt
	ownStart rates.Time     // our last charge; equals the record's Start until another process charges
	losses   int            // consecutive reads that found the quota taken by another process
}

// noteOwnCharge resets the backoff, because this process won the quota.
func (w *groupWait) noteOwnCharge(start rates.Time) { *w = groupWait{ownStart: start} }

func (w *groupWait) backOff(failures int) {
	w.reason = reasons.StoreFails
	w.pollAt = time.Now().Add(timing.StoreBackoff.Delay(failures))
}

// planPoll updates groupWait from a snapshot that was just read or written.
func (m *Limiter) planPoll(s *rates.Snapshot) {
	w := &m.groupWait
	state := s.States[rates.Group]
	until := m.rule.Until(rates.Group, state, s.Now)
	yields := m.yields.Load()
	w.reason = reasons.GroupRate
	if yields {
		w.reason = reasons.YieldsRate
		until = max(until, m.rule.RateUntil(rates.Group, state, s.Now).Add(peerLead))
	} else if w.losses > 1 {
		until = until.Add(ownerLead)
	}
	w.mustWait = until > s.Now
	wait := min(until.Sub(m.clock.now()), pollInterval)
	switch {
	case !w.mustWait:
		wait = 0
	case yields: // jitter gives each failing process an equal chance to recover
		wait += rand.N(ownerLead)
	case m.group.HasOwnPartitions: // always compete, because no other process may read these partitions
		wait += rand.N(ownerLead)
	case state.Start != w.ownStart: // another process charged the group last
		w.losses++
		wait += contentionBackoff.Delay(w.losses)
	}
	w.pollAt = time.Now().Add(min(wait, pollInterval))
}

// lastFetch describes the most recent fetch.
type lastFetch struct {
	at        time.Time
	closed    map[string]int64 // keys that it asked the store to skip, and until when
	isOrdered bool             // ordered by partition, so there are no per-key queues
	hasMore   bool             // it left new events unqueued
}

// Plan says what to fetch.
type Plan struct {
	Max    int            // 0 means don't fetch
	Reason reasons.Reason // why Max is less than requested
	Turns  *store.Turns   // asks the store to serve keys round-robin; usually nil without limits
	// Retry is when to call PlanFetch again if Max is 0. Also call it after each TakeStep, and when [Config].Room is
	// signalled.
	Retry timing.Deadline
	// HasNoSlot is true if the consumer has no concurrency slot. [SemaphoreConfig].Events signals when it gets one.
	HasNoSlot bool
	// HasBacklog is true if keys are known to have backlogs; see [Plan.WithRoundRobin].
	HasBacklog bool
}

// LeasesNothing reports whether the fetch only moves new events into their per-key queues.
func (p Plan) LeasesNothing() bool { return p.Turns != nil && p.Turns.PerKey == 0 }

// WithRoundRobin returns a plan that serves all keys in turn. It queues new events much faster than it leases them, so
// that a small key is found early without handlers waiting for the whole backlog to be queued.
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

// BeginWithin returns how soon fetched events should start to meet their permits, or false if there are no limits.
func (m *Limiter) BeginWithin() (time.Duration, bool) {
	const (
		usual = 250 * time.Millisecond
		// The next fetch starts when half of the events are left, and they must last even if it takes twice as long as
		// usual.
		fetches = 4
	)
	prefetch := max(usual, fetches*m.config.FetchTime())
	return min(prefetch, m.rule.Lateness()/2), m.IsLimited()
}

// PlanFetch returns how many of the wanted events may be fetched now, with at most perKey per key. After a store error,
// the caller only has to decide whether to stop.
func (m *Limiter) PlanFetch(ctx context.Context, wanted, perKey int) (Plan, error) {
	switch {
	case wanted == 0 && m.hasMaxConcurrent():
		return m.planWithoutSlot(), m.group.Records.Unsupported
	case wanted == 0:
		return Plan{}, nil
	case m.hasUnsaved(): // a throttled event would be redelivered until its throttle is stored
		return Plan{Reason: reasons.SavingThrottle}, nil
	case !m.IsLimited():
		return Plan{Max: wanted}, nil
	}
	m.yields.Store(m.rule.HasRate() && m.config.Yields(ctx))
	hasGroupRate := m.rule.Rate.Events > 0 // per-key rates don't stop fetches
	mayFetch := !m.admitted.awaitsCheck() && !time.Now().Before(m.groupWait.pollAt)
	if mayFetch && (hasGroupRate || m.groupWait.mustWait || len(m.listLongWaits()) > 0) {
		if err := m.callStore(ctx, m.refreshWaits); err != nil {
			return Plan{Reason: reasons.StoreFails, Retry: timing.At(m.groupWait.pollAt)}, err
		}
	}
	switch {
	case mayFetch && !m.groupWait.mustWait:
		return m.planTurns(wanted, perKey), nil
	case hasGroupRate && (m.lastFetch.hasMore || time.Since(m.lastFetch.at) >= pollInterval):
		return m.planQueueing(), nil
	case m.admitted.awaitsCheck():
		return Plan{Reason: reasons.AwaitingQuota}, nil
	}
	return Plan{Reason: m.groupWait.reason, Retry: timing.At(m.groupWait.pollAt)}, nil
}

// planQueueing returns a fetch that leases nothing. Such a fetch still reports new limits, and queues new keys even
// behind a large backlog.
func (m *Limiter) planQueueing() Plan {
	m.lastFetch = lastFetch{at: time.Now()}
	return Plan{Max: 1, Turns: &store.Turns{New: maxQueuedNew, PerKey: 0}}
}

// planWithoutSlot is for a consumer that can take no events under MaxConcurrent, but must still notice a changed
// limit.
func (m *Limiter) planWithoutSlot() Plan {
	if m.lastFetch.hasMore || m.config.Slots.isLimitStale() && time.Since(m.lastFetch.at) >= pollInterval {
		return m.planQueueing()
	}
	return Plan{Retry: timing.After(pollInterval), HasNoSlot: m.config.Slots.lacksShare()}
}

// planTurns returns a round-robin fetch that gives each key at most one burst.
func (m *Limiter) planTurns(wanted, perKey int) Plan {
	plan := Plan{Max: min(wanted, rates.Share(m.rule.Rate)), Reason: reasons.GroupRate}
	m.lastFetch.closed = m.listClosed()
	plan.Turns = &store.Turns{New: plan.Max, PerKey: min(perKey, rates.Share(m.rule.PerKey)), Closed: m.lastFetch.closed}
	// In other cases, we read ahead only to get past waiting keys.
	if m.rule.HasRate() || m.hasMaxConcurrent() || m.lastFetch.hasMore {
		plan.Turns.New = maxQueuedNew
	}
	return plan
}

// NoteFetch records the result of a fetch.
func (m *Limiter) NoteFetch(plan Plan, began time.Time, leased int, report *store.FetchReport) {
	m.adoptLimits(report.Limits, began)
	m.lastFetch.at = time.Now()
	m.lastFetch.isOrdered = report.Ordering == "partition"
	// Without a group limit, full fetches reach the other keys anyway.
	mustLookAhead := leased < plan.Max || m.rule.Rate.Events > 0 || m.hasMaxConcurrent()
	// Here, Skipped > 0 means that the fetch left new events unqueued.
	m.lastFetch.hasMore = report.Skipped > 0 && !report.LeavesNothing && mustLookAhead
	if leased > 0 {
		m.setStatus(true, began) // a paused group would have delivered nothing
	}
}
