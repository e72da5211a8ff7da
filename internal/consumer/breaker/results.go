package breaker

import (
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// This file reports handler results to the circuits, and decides when a failed event is redelivered:
//
//	the failed event                                                 is redelivered
//	has a delay that the handler asked for                           after that delay
//	had an allowance, and has attempts left                          after its backoff, or when it is woken
//	has an open circuit, and many events wait or everything fails    after a deferral (backlog.go)
//	was deferred and has a long backoff, and many events wait        after a deferral
//	has an open circuit, was slow, or may belong to an outage        after its backoff, or when it is woken
//	otherwise                                                        after its backoff

// A backoff above longBackoff could delay a retry until long after an outage has ended.
const longBackoff = 30 * time.Second

// JudgeResults records the results of one handler call, and changes the decisions for failed events in place. Any
// goroutine may call it.
//
// A Retry may become a Release, so code that counts failures must see the batch before this call, and code that needs
// the stored outcome must see it afterwards. Run.submit in package consumer keeps that order.
func (b *Breaker) JudgeResults(batch []lease.Settlement) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	isFirst := true
	for i := range batch { // successes first, or they would reset the count of this batch's failures
		if isSuccess(&batch[i].Decision) {
			b.noteSuccess(batch[i].Lease, isFirst, now)
			isFirst = false
		}
	}
	isFirst = true
	for i := range batch {
		if batch[i].Decision.Outcome == store.Retry {
			b.noteFailure(&batch[i], isFirst, now)
			isFirst = false
		}
	}
}

// isSuccess reports whether the handler finished the event or saved progress with rheo.Continue. The meter in package
// activity uses the same rule.
func isSuccess(d *lease.Decision) bool {
	hasProgressed := d.Continues && !d.IsThrottle // rheo.Throttle can save progress, too
	return d.Outcome == store.Acknowledge || hasProgressed
}

// noteSuccess records a successful event. isFirst is true for only one event of a batch.
func (b *Breaker) noteSuccess(l *lease.Lease, isFirst bool, now time.Time) {
	call := circuits.Call{Event: b.describeEvent(l), Took: l.TimeWorked()}
	delete(b.spared, l.Place())
	if isFirst {
		call.IsSlow = b.speeds.NoteSuccess(&call, now) && b.limitsSlowCalls()
	}
	if b.circuits.EarnAllowance(&call, now) {
		b.waker.requestPass()
		b.noteTrouble(now)
	}
	for _, c := range b.circuits.NoteSuccess(&call, now) {
		b.noteRecovery(c, now)
	}
	if call.IsSlow {
		b.noteSlow(l, &call, now)
	}
	if l.IsProbe() {
		b.bulkhead.noteResult(&call, false, now)
	}
	// The success of a deferred event suggests that the others will work too, so wake them. After a slow success, do
	// that only if the bulkhead's queue is empty, or they would just be deferred again.
	if call.WasDeferred && (!call.IsSlow || len(b.bulkhead.queue) == 0) {
		b.waker.requestPass()
		b.noteTrouble(now)
	}
}

// noteFailure records a failed event. The circuits count only a batch's first failure, because one bad event may have
// failed the whole batch.
func (b *Breaker) noteFailure(s *lease.Settlement, isFirst bool, now time.Time) {
	l := s.Lease
	group := b.config.Owner.DescribeGroup()
	group.HasBacklog = b.HasIncident() && b.areManyWaiting()
	call := circuits.Call{Event: b.describeEvent(l), Took: l.TimeWorked(), Reason: s.Decision.Reason}
	call.IsSlow = !b.ignoresTime && b.speeds.IsSlowFailure(call.Type, call.Took)
	if isFirst {
		if call.IsSlow {
			b.noteSlow(l, &call, now)
		}
		b.circuits.NoteFailure(&call, &group, now)
	}
	if l.IsProbe() {
		b.bulkhead.noteResult(&call, true, now)
	}
	b.planRetry(s, &call, &group, now)
}

// planRetry applies the table at the top of this file, and decides whether the attempt counts.
func (b *Breaker) planRetry(s *lease.Settlement, call *circuits.Call, group *circuits.Group, now time.Time) {
	l := s.Lease
	d := &s.Decision
	state, cause := b.circuits.Find(&call.Event, now)
	isOpen := state == circuits.Open
	if isOpen || call.IsSlow {
		b.lastFailure = now
	}
	failingSince := b.incidentBegan
	if isOpen {
		b.noteTrouble(now)
		failingSince = cause.Since
		cause.WakeOnRecovery()
		d.IsQuiet = true // the log reports the open circuit instead
	}
	isLast := l.IsOutOfAttempts(group.MaxAttempts)
	obstacle, _ := b.circuits.FindObstacle(&call.Event, now)
	hadAllowance := isOpen && obstacle != circuits.Open
	if d.IsBackoff {
		isDistant := d.Delay > longBackoff
		mayBeOutage := group.HasBacklog || b.circuits.SharesOutage(&call.Event, group)
		switch {
		case hadAllowance && !isLast: // the circuit for deferred retries stops these if they fail too
			d.IsDeferred = true
			b.backlog.keepPolling(now)
		case isOpen && (group.HasBacklog || b.circuits.Everything.State == circuits.Open):
			d.IsDeferred = true
			d.Delay = b.planDeferral(probe{Lease: l, state: state, cause: cause}, now) + min(call.Took, maxRest)
		case call.WasDeferred && isDistant && group.HasBacklog: // its circuit may be open in other processes
			d.IsDeferred = true
			d.Delay = b.planDeferral(probe{Lease: l, cause: b.circuits.Everything}, now) + longBackoff
		case isOpen, call.IsSlow, isDistant && mayBeOutage:
			d.IsDeferred = true
			b.backlog.keepPolling(now)
		case isDistant:
			b.noteDistantRetry(l, now.Add(d.Delay))
		}
		if call.WasDeferred && !group.CountsAttempt(&call.Event, failingSince, d.Delay, now) {
			d.Outcome = store.Release // unlike Retry, this doesn't use up an attempt
		}
	}

	// During an outage, an event's last attempt doesn't count. Ordered partitions are exempt, because one bad event
	// would then block its partition.
	if !isLast || group.OrderedPartitions > 0 {
		return
	}
	isMostlyFailing := b.circuits.IsMostlyFailing(&call.Event, now)
	isOutage := (isOpen || call.WasDeferred) && b.circuits.IsOutage(&call.Event, b.backlog.countUnfinished(), now)
	if isOutage || isMostlyFailing {
		d.Outcome = store.Release
		d.IsDeferred = d.IsBackoff
	}
	// The store redelivers such an event as a first attempt, which would get the allowance again and again.
	if isMostlyFailing && call.Attempt == 1 && len(b.spared) < maxSpared {
		b.spared[l.Place()] = true
	}
}

// maxSpared bounds the memory for Breaker.spared.
const maxSpared = 100_000
