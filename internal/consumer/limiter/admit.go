package limiter

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/internal/timing"
)

// This file checks fetched events against rate limits and pauses, which are stored in one record per scope (a key or
// the group). An admitted event is charged, which means that a compare-and-swap uses up its quota, and gets a permit: a
// deadline by which its handler must start. Refused events are released.
//
// TestLimitProperties checks two invariants. The charge is stored before the handler starts, so that a crash causes one
// call too few rather than one too many. And an event that never starts is refunded, because at one event per hour its
// key would otherwise wait an hour for nothing.

// admittedEvents tracks events from Admit until their permits expire.
type admittedEvents struct {
	unchecked [][]*lease.Lease // waiting for checkEvents
	checkAt   time.Time
	checkTime timing.RecentTime // latency of checkEvents
	grants    []*grant          // may still need a refund; oldest first
}

func (a *admittedEvents) awaitsCheck() bool { return len(a.unchecked) > 0 }

// findNextStep returns when advanceAdmitted next has work to do.
func (a *admittedEvents) findNextStep() (next timing.Deadline) {
	if a.awaitsCheck() {
		next.Tighten(timing.At(a.checkAt))
	}
	if len(a.grants) > 0 {
		next.Tighten(a.grants[0].ends)
	}
	return next
}

// grant is the result of one checkEvents call. It is kept until its permit expires, so that unstarted events can be
// refunded.
type grant struct {
	charges map[rates.Scope]rates.Charge // successfully stored
	going   [][]*lease.Lease             // the admitted events
	ends    timing.Deadline              // when their permit expires
}

// Admit dispatches fetched events, or queues them for checkEvents if the group has limits. The events within each batch
// must be handled in order.
func (m *Limiter) Admit(batches [][]*lease.Lease) {
	if !m.IsLimited() {
		m.dispatch(batches)
		return
	}
	m.admitted.unchecked = append(m.admitted.unchecked, batches...)
	m.admitted.checkAt = time.Now()
}

// advanceAdmitted refunds expired grants, and checks the waiting events if their check is due.
func (m *Limiter) advanceAdmitted(ctx context.Context) error {
	for len(m.admitted.grants) > 0 && m.admitted.grants[0].ends.IsDue() {
		expired := m.admitted.grants[0]
		m.admitted.grants = slices.Delete(m.admitted.grants, 0, 1)
		if err := m.refundUnstarted(ctx, expired); err != nil {
			return err
		}
	}
	if m.admitted.awaitsCheck() && !time.Now().Before(m.admitted.checkAt) {
		return m.checkEvents(ctx)
	}
	return nil
}

// releaseAdmitted releases and refunds all unstarted events.
func (m *Limiter) releaseAdmitted(ctx context.Context) {
	m.config.Leases.ReleaseUnstarted(slices.Concat(m.admitted.unchecked...))
	m.admitted.unchecked = nil
	for _, g := range slices.Backward(m.admitted.grants) { // only a scope's latest charge can be undone
		_ = m.refundUnstarted(ctx, g) // callStore has already reported the error
	}
	m.admitted.grants = nil
}

// checkEvents dispatches the waiting events that the limits allow, and releases the rest.
func (m *Limiter) checkEvents(ctx context.Context) error {
	batches := m.admitted.unchecked
	m.admitted.unchecked = nil
	leases := slices.Concat(batches...)
	// Start over if the group may be paused, or if an event was lost or released while waiting, which could break the
	// order of its batch.
	if slices.ContainsFunc(leases, (*lease.Lease).IsDecided) || !m.mayHandleGroup(ctx) {
		m.config.Leases.ReleaseUnstarted(leases)
		return nil
	}
	began := time.Now()
	if !m.needsRecords() {
		m.dispatchGrant(&grant{going: batches}, began)
		return nil
	}
	var g *grant
	err := m.callStore(ctx, func(ctx context.Context) (err error) {
		g, err = m.chargeEvents(ctx, batches)
		return err
	})
	if err != nil {
		m.config.Leases.ReleaseUnstarted(leases)
		return err
	}
	if len(g.going) == 0 {
		return m.refundUnstarted(ctx, g) // one scope may be charged even if another's swap failed
	}
	m.dispatchGrant(g, began)
	return nil
}

func (m *Limiter) dispatchGrant(g *grant, checkBegan time.Time) {
	m.issuePermit(g, checkBegan)
	m.admitted.grants = append(m.admitted.grants, g)
	m.dispatch(g.going)
}

// chargeEvents charges the events that the limits allow. It refuses the rest, including events whose key or group
// another process charged first.
func (m *Limiter) chargeEvents(ctx context.Context, batches [][]*lease.Lease) (*grant, error) {
	keys := make([][]string, len(batches))
	for i, batch := range batches {
		for _, l := range batch {
			keys[i] = append(keys[i], l.Key)
		}
	}
	records, err := m.readRecords(ctx, slices.Concat(keys...))
	if err != nil {
		return nil, err
	}
	decision := m.rule.Decide(keys, &records.Snapshot)
	lost, err := m.group.Records.Swap(ctx, records, decision.NewStates()) // also updates records
	if err != nil {
		return nil, err
	}
	g := &grant{charges: decision.Charges}
	maps.DeleteFunc(g.charges, func(scope rates.Scope, _ rates.Charge) bool { return slices.Contains(lost, scope) })
	for scope := range g.charges {
		m.noteCharge(scope, &records.Snapshot)
	}
	hasLost := func(key string) bool {
		return slices.Contains(lost, rates.Group) || slices.Contains(lost, rates.Key(key))
	}
	for i, batch := range batches {
		going := decision.Counts[i]
		if firstLost := slices.IndexFunc(keys[i][:going], hasLost); firstLost >= 0 {
			going = firstLost
		}
		if going > 0 {
			g.going = append(g.going, batch[:going:going])
		}
		if going < len(batch) {
			m.refuseBatch(batch[going:], &records.Snapshot)
		}
	}
	return g, nil
}

// noteCharge schedules a fetch for when the scope has quota again. Only the process that charged the scope does this,
// so that processes don't all compete for the next event.
func (m *Limiter) noteCharge(scope rates.Scope, s *rates.Snapshot) {
	state := s.States[scope]
	m.sweep.noteExpiry(state.Expires().Sub(s.Now))
	if scope.IsGroup {
		m.groupWait.noteOwnCharge(state.Start)
		m.planPoll(s)
		return
	}
	wait := m.rule.Wait(scope, s)
	delay := wait - time.Since(m.clock.readAt)
	if m.yields.Load() {
		delay += peerLead
	}
	m.config.FetchAfter(delay)
	if wait <= shortWait { // a long wait would cost extra reads, even if the key has no more events
		m.closeKey(scope.Key, s)
	}
}

// issuePermit sets the deadline by which a grant's events must start. After a slow check, it may already have passed.
func (m *Limiter) issuePermit(g *grant, checkBegan time.Time) {
	now := time.Now()
	// Lateness is how long after its charge an event may start. Adding the usual check latency causes no burst, because
	// it delays all events equally.
	ends := checkBegan.Add(m.admitted.checkTime.Estimate + m.rule.Lateness())
	// A permit must not outlast the store's last confirmation that the group isn't paused (begin.go).
	statusEnds := timing.Later(m.status.last.Load().ends, now.Add(minStatusTime))
	ends = timing.Earlier(ends, statusEnds)
	g.ends = timing.At(ends)
	m.admitted.checkTime.Add(now.Sub(checkBegan))
	// Events may spend half of their permit waiting for a batch to fill up.
	batchWait := ends.Sub(now) / 2
	if m.rule.HasRate() { // a longer wait would keep an ordered key below its rate
		batchWait = min(batchWait, 10*time.Millisecond)
	}
	permit := &lease.Permit{Ends: ends, BatchEnds: now.Add(batchWait)}
	for _, l := range slices.Concat(g.going...) {
		l.Permit = permit
	}
}

// refuseBatch releases a batch whose first event has to wait. A suspected poison message or a circuit breaker probe may
// stay leased instead.
func (m *Limiter) refuseBatch(batch []*lease.Lease, s *rates.Snapshot) {
	const (
		// The delay for a waiting key's event is short, because resuming the key can't cancel it.
		maxDelay = 2 * time.Second
		// A suspect blocks its whole process while it waits.
		maxSuspectWait = 5 * time.Second
		// A released suspect needs a long delay, because a process also stops for suspects due within 30s.
		suspectDelay = time.Minute
	)
	first := batch[0]
	keyWait := m.rule.Wait(rates.Key(first.Key), s)
	wait := max(keyWait, m.rule.Wait(rates.Group, s))
	waitsOnlyForGroupRate := keyWait == 0 && s.States[rates.Group].ThrottledUntil <= s.Now
	isSuspect := first.Token.Alone
	wasClosed := m.lastFetch.closed[first.Key] > int64(s.Now) // the fetch asked the store to skip this key
	m.closeKey(first.Key, s)
	switch {
	case waitsOnlyForGroupRate && (first.IsProbe() || isSuspect), isSuspect && wait <= maxSuspectWait:
		// A released suspect or probe would lose that role, so keep it leased and check it again later.
		m.admitted.unchecked = append(m.admitted.unchecked, batch)
		m.admitted.checkAt = m.clock.readAt.Add(min(wait, pollInterval))
		return
	case isSuspect:
		m.config.Leases.ReleaseLater(first, suspectDelay)
	// The store can't skip this event, and would redeliver it immediately without a delay.
	case keyWait > 0 && (wasClosed || m.lastFetch.isOrdered):
		m.config.Leases.ReleaseLater(first, min(keyWait, maxDelay))
	}
	m.config.Leases.ReleaseUnstarted(batch)
}

// refundUnstarted releases a grant's unstarted events and restores their quota. A failed refund isn't retried, because
// it may have been stored, and a second refund could undo another process's charge.
func (m *Limiter) refundUnstarted(ctx context.Context, g *grant) error {
	leases := slices.Concat(g.going...)
	m.config.Leases.ReleaseUnstarted(leases)
	begun := make(map[rates.Scope]int)
	for _, l := range leases {
		if l.HasBegun() {
			begun[rates.Group]++
			begun[rates.Key(l.Key)]++
		}
	}
	// Fully used charges need no refund.
	maps.DeleteFunc(g.charges, func(scope rates.Scope, c rates.Charge) bool { return begun[scope] == c.After.Count })
	if len(g.charges) == 0 {
		return nil
	}
	var waitingKeys []string // keys that a process may have closed because of the charge
	undo := func(scope rates.Scope, s *rates.State, now rates.Time) {
		if !scope.IsGroup && m.rule.RateUntil(scope, *s, now) > now {
			waitingKeys = append(waitingKeys, scope.Key)
		}
		g.charges[scope].Refund(s, begun[scope])
	}
	return m.callStore(ctx, func(ctx context.Context) error {
		if err := m.group.Records.Edit(ctx, undo, slices.Collect(maps.Keys(g.charges))...); err != nil {
			return err
		}
		return m.openKeys(ctx, waitingKeys)
	})
}
