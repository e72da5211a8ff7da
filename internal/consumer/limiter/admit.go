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

// This file checks fetched events against the rate limits and pauses, which the store has in a record for each scope (a key, or the group). Events that may
// go are charged: a compare-and-swap uses up their quota. They get a permit, a deadline by which a handler must begin. The others go back to the store.
//
// A change must keep two things, which TestLimitProperties checks. The charge is stored before the handler begins, so that after a crash the service gets
// one call too few, and never one too many. And each charge whose event never begins is refunded: the handlers may be stuck, an earlier event of its batch
// may fail, or the process may stop. At one event an hour, its key would otherwise wait an hour for nothing.

// admittedEvents has the events from Admit until their permit ends.
type admittedEvents struct {
	unchecked [][]*lease.Lease  // events between Admit and their check
	checkAt   time.Time         // when to check them
	checkTime timing.RecentTime // the latency of a check
	grants    []*grant          // the checks whose permits may need a refund, the oldest first
}

func (a *admittedEvents) awaitsCheck() bool { return len(a.unchecked) > 0 }

// findNextStep returns when advanceAdmitted has something to do.
func (a *admittedEvents) findNextStep() (next timing.Deadline) {
	if a.awaitsCheck() {
		next.Tighten(timing.At(a.checkAt))
	}
	if len(a.grants) > 0 {
		next.Tighten(a.grants[0].ends)
	}
	return next
}

// grant is the result of one check. The limiter keeps it until its permit ends, for the refund.
type grant struct {
	charges map[rates.Scope]rates.Charge // that are stored
	going   [][]*lease.Lease             // the events that may go
	ends    timing.Deadline              // of their permit
}

// Admit takes fetched events. If the group has limits, they wait for checkEvents. The events of each batch must be handled in order.
func (m *Limiter) Admit(batches [][]*lease.Lease) {
	if !m.IsLimited() {
		m.dispatch(batches)
		return
	}
	m.admitted.unchecked = append(m.admitted.unchecked, batches...)
	m.admitted.checkAt = time.Now()
}

// advanceAdmitted makes the refunds and the check that are due.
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

// releaseAdmitted gives back and refunds all events that have not begun.
func (m *Limiter) releaseAdmitted(ctx context.Context) {
	m.config.Leases.ReleaseUnstarted(slices.Concat(m.admitted.unchecked...))
	m.admitted.unchecked = nil
	for _, g := range slices.Backward(m.admitted.grants) { // only the last charge of a scope can be undone
		_ = m.refundUnstarted(ctx, g) // Health and the log have the errors
	}
	m.admitted.grants = nil
}

// checkEvents passes on the unchecked events that may go, and gives back the others.
func (m *Limiter) checkEvents(ctx context.Context) error {
	batches := m.admitted.unchecked
	m.admitted.unchecked = nil
	leases := slices.Concat(batches...)
	// If an event was lost or given back while it has waited, the order of its batch is in doubt. mayHandleGroup is false if the group may be paused.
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
		return m.refundUnstarted(ctx, g) // one scope may be charged although the swap of another was lost
	}
	m.dispatchGrant(g, began)
	return nil
}

func (m *Limiter) dispatchGrant(g *grant, checkBegan time.Time) {
	m.issuePermit(g, checkBegan)
	m.admitted.grants = append(m.admitted.grants, g)
	m.dispatch(g.going)
}

// chargeEvents stores the charges of the events that may go, and refuses the others, including those whose key or group another process has charged first.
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
	lost, err := m.group.Records.Swap(ctx, records, decision.NewStates()) // it adds the stored states to records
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

// noteCharge schedules a fetch for when a charged scope has quota again. Only the process that has charged it does so: the others would fetch in vain.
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
	if wait <= shortWait { // a long wait would cost reads, even if the key has no more events
		m.closeKey(scope.Key, s) // the next fetch asks the store to close the key's queue: to skip the key while it waits (closed.go)
	}
}

// issuePermit gives the events of a grant the time by which they must begin. After a slow check, that time may be over already.
func (m *Limiter) issuePermit(g *grant, checkBegan time.Time) {
	now := time.Now()
	// Lateness is how long after its charge an event may begin. The usual latency of a check is added: it delays all events alike, so it causes no burst.
	ends := checkBegan.Add(m.admitted.checkTime.Estimate + m.rule.Lateness())
	statusEnds := timing.Later(m.status.last.Load().ends, now.Add(minStatusTime)) // the store's last "not paused" counts until then (begin.go)
	ends = timing.Earlier(ends, statusEnds)
	g.ends = timing.At(ends)
	m.admitted.checkTime.Add(now.Sub(checkBegan))
	batchWait := ends.Sub(now) / 2 // how long events may wait for a batch handler's batch to fill up; the other half is left to begin
	if m.rule.HasRate() {          // then they wait only for the rest of their fetch, or an ordered key would not use its rate
		batchWait = min(batchWait, 10*time.Millisecond)
	}
	permit := &lease.Permit{Ends: ends, BatchEnds: now.Add(batchWait)}
	for _, l := range slices.Concat(g.going...) {
		l.Permit = permit
	}
}

// refuseBatch gives back a batch whose first event must wait. It may keep a suspect (a possible poison message, handled alone) or a probe.
func (m *Limiter) refuseBatch(batch []*lease.Lease, s *rates.Snapshot) {
	const (
		maxDelay       = 2 * time.Second // of an event whose key waits; short, because an operator who ends the wait cannot end the delay
		maxSuspectWait = 5 * time.Second // how long a suspect may wait in the process, which it blocks
		suspectDelay   = time.Minute     // of a suspect that is given back; long, because a process also stops for suspects that are due within 30s
	)
	first := batch[0]
	keyWait := m.rule.Wait(rates.Key(first.Key), s)
	wait := max(keyWait, m.rule.Wait(rates.Group, s))
	waitsOnlyForGroupRate := keyWait == 0 && s.States[rates.Group].ThrottledUntil <= s.Now
	isSuspect := first.Token.Alone                            // it was fetched to be handled alone
	wasClosed := m.lastFetch.closed[first.Key] > int64(s.Now) // the fetch has asked the store to skip this key (closed.go)
	m.closeKey(first.Key, s)
	switch {
	case waitsOnlyForGroupRate && (first.IsProbe() || isSuspect), isSuspect && wait <= maxSuspectWait:
		// If given back, a suspect or a probe (a circuit breaker's test event) would lose that role. So it stays leased, and is checked again.
		m.admitted.unchecked = append(m.admitted.unchecked, batch)
		m.admitted.checkAt = m.clock.readAt.Add(min(wait, pollInterval))
		return
	case isSuspect:
		m.config.Leases.ReleaseLater(first, suspectDelay)
	case keyWait > 0 && (wasClosed || m.lastFetch.isOrdered): // the store cannot skip the event, and would deliver it again at once
		m.config.Leases.ReleaseLater(first, min(keyWait, maxDelay))
	}
	m.config.Leases.ReleaseUnstarted(batch) // the events that are still queued, without a delay
}

// refundUnstarted gives back the events of a grant that have not begun, and restores their quota. If that fails, it is not repeated: it may have been
// stored, and a second refund could undo the charge of another process.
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
	maps.DeleteFunc(g.charges, func(scope rates.Scope, c rates.Charge) bool { return begun[scope] == c.After.Count }) // fully used: nothing to refund
	if len(g.charges) == 0 {
		return nil
	}
	var waitingKeys []string // whose queues some process may have closed because of the charge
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
