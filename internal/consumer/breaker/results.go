package breaker

import (
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/store"
)

// This file tells the circuits how calls go, and decides what becomes of an event that has failed:
//
//	the failed event                                                 comes again
//	has a delay that the handler has asked for                       after that delay
//	has an open circuit, and many events wait or everything fails    deferred, with a delay from backlog.go
//	was deferred and has a long backoff, and many events wait        the same
//	has an open circuit, was slow, or may belong to an outage        after its backoff, or when it is woken
//	otherwise                                                        after its backoff

// longBackoff is the delay from which a retry could come long after the end of an outage.
const longBackoff = 30 * time.Second

// JudgeResults takes the results of one call of the handler. It changes the decisions of failed events in place. Any
// goroutine may call it.
//
// A Retry may become a Release. So code that counts failures must see the batch before this call, and code that needs
// the stored outcome after it. Run.submit in package consumer has that order.
func (b *Breaker) JudgeResults(batch []lease.Settlement) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	isFirst := true
	for i := range batch { // successes go first, because they reset the counts of failures in a row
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

// isSuccess reports whether the handler has finished the event, or has saved progress with rheo.Continue.
// The meter of package activity has the same rule.
func isSuccess(d *lease.Decision) bool {
	hasProgressed := d.Continues && !d.IsThrottle // rheo.Throttle can save progress, too
	return d.Outcome == store.Acknowledge || hasProgressed
}

// noteSuccess takes each event that has succeeded. IsFirst is true once for each call.
func (b *Breaker) noteSuccess(l *lease.Lease, isFirst bool, now time.Time) {
	call := circuits.Call{Event: describeEvent(l), Took: l.TimeWorked()}
	if isFirst {
		b.speed.NoteSuccess(call.Took, now)
	}
	call.IsSlow = b.isSlow(call.Took)
	if b.circuits.NoteSuccess(&call, now) {
		b.waker.requestPass()
	}
	if call.IsSlow {
		b.noteSlow(l, &call, now)
	}
	if l.IsProbe() {
		b.bulkhead.noteResult(&call, false, now)
	}
	// Slow events are woken only if the bulkhead runs out of them, or they would just be deferred again.
	if call.WasDeferred && (!call.IsSlow || len(b.bulkhead.queue) == 0) {
		b.waker.requestPass()
		b.noteTrouble(now)
	}
}

// noteFailure takes each event that has failed. A batch counts once, because one event may be the reason.
func (b *Breaker) noteFailure(s *lease.Settlement, isFirst bool, now time.Time) {
	l := s.Lease
	group := b.config.Owner.DescribeGroup()
	group.HasBacklog = b.HasIncident() && b.areManyWaiting()
	call := circuits.Call{Event: describeEvent(l), Took: l.TimeWorked(), Reason: s.Decision.Reason}
	call.IsSlow = !b.ignoresTime && b.speed.IsSlowFailure(call.Took)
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

// planRetry follows the table at the top of this file, and decides whether the attempt counts.
func (b *Breaker) planRetry(s *lease.Settlement, call *circuits.Call, group *circuits.Group, now time.Time) {
	l := s.Lease
	d := &s.Decision
	state, cause := b.circuits.Find(&call.Event, now)
	isOpen := state == circuits.Open
	failingSince := b.incidentBegan
	if isOpen {
		b.noteTrouble(now)
		failingSince = cause.Since
		cause.WakeOnRecovery()
		d.IsQuiet = true // the log names the hold instead
	}
	if d.IsBackoff {
		isDistant := d.Delay > longBackoff
		mayBeOutage := group.HasBacklog || b.circuits.SharesOutage(&call.Event, group)
		switch {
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
			d.Outcome = store.Release // unlike Retry, it uses up no attempt
		}
	}

	isLast := group.MaxAttempts > 0 && l.Event.Attempt >= group.MaxAttempts
	mayBeSpared := (isOpen || call.WasDeferred) && group.OrderedPartitions == 0 // or one bad event would stop its partition
	if isLast && mayBeSpared && b.circuits.IsOutage(&call.Event, b.backlog.countUnfinished(), now) {
		d.Outcome = store.Release
		d.IsDeferred = d.IsBackoff
	}
}
