package consumer

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker"
	"github.com/rheo-go/rheo/internal/consumer/limiter"
	"github.com/rheo-go/rheo/internal/consumer/reasons"
	"github.com/rheo-go/rheo/store"
)

// This file is the fetch loop's step for an ordinary fetch, as opposed to that of a suspect. The parts decide in this
// order:
//
//   - The schedule says whether it is time.
//   - The dispatcher says how many events the handlers can take.
//   - The limiter lowers that number to what the group's rates and pauses allow.
//   - The circuit breaker may raise it, if it expects to defer some events.
//   - The store leases events, which pass through the breaker and the limiter to the dispatcher.
//
// Every fetched lease must be passed on or released, or it would be renewed forever. Block here only for the store or
// for idleCalls; for anything else, return a waitFor.

// fetchIfDue makes one fetch if it can. It returns what to wait for, or nil if the loop should continue immediately.
func (l *fetchLoop) fetchIfDue(ctx context.Context, pace breaker.Pace) (*waitFor, error) {
	if pace == breaker.NotNow {
		return &waitFor{reason: reasons.SlowEventsQueued, room: true}, nil
	}
	if wait := l.schedule.findWait(); wait != nil {
		return wait, nil
	}
	if l.idleCalls.isNeeded() {
		if !l.idleCalls.take(ctx) { // the run is stopping
			return nil, nil
		}
		defer l.idleCalls.free()
	}
	size, perKey := l.countDemand()
	plan, err := l.limits.PlanFetch(ctx, size.Events, perKey) // on error, plan.Max is 0
	size = size.AtMost(plan.Max, plan.Reason)
	switch {
	case l.from.endsRun(err):
		return nil, err
	case plan.HasNoSlot: // ask again only when the store has events, so that a quiet group stays quiet
		l.schedule.becomeIdle(time.Now(), reasons.NoSlot)
		return nil, nil
	case plan.Max == 0:
		return &waitFor{reason: size.Reason, room: true, until: plan.Retry.Time()}, nil
	case l.leases.RenewIfOverdue(), !l.from.hasPartitionToFetch():
		return &waitFor{reason: reasons.RenewalsFail, room: true}, nil
	case plan.LeasesNothing():
		return nil, l.sortNewEvents(ctx, plan)
	}
	return nil, l.fetchAndDispatch(ctx, plan, size, pace)
}

// sortNewEvents makes a fetch that only moves new events into per-key queues. It returns only fatal errors.
func (l *fetchLoop) sortNewEvents(ctx context.Context, plan limiter.Plan) error {
	_, _, err := l.from.fetchDeliveries(ctx, plan, ordinaryFetch)
	if l.from.endsRun(err) {
		return err
	}
	return nil
}

// countDemand returns how many events the handlers can take, in total and per key. Under limits, that is what they can
// start before the permits expire.
func (l *fetchLoop) countDemand() (size reasons.Size, perKey int) {
	size = l.to.countWanted().AtMost(l.schedule.rate.maxFetch(), reasons.RateLimit)
	within, isLimited := l.limits.BeginWithin()
	if !isLimited {
		return size, store.MaxBatch
	}
	perHandler, total := l.to.countStartable(within)
	size = size.AtMost(total, reasons.StartInTime)
	if l.from.isPartitionOrdered() {
		size = size.AtMost(perHandler, reasons.OnePerPartition)
	}
	if l.from.isKeyOrdered() { // one handler gets all of a key's events
		return size, perHandler
	}
	return size, store.MaxBatch
}

// chooseFetchSize lets the circuit breaker adjust the size, and then applies the byte limit.
func (l *fetchLoop) chooseFetchSize(size reasons.Size, pace breaker.Pace) reasons.Size {
	events := l.breaker.ChooseFetchSize(size.Events, pace)
	if events > size.Events {
		size = reasons.Size{Events: events, Reason: reasons.ExpectsDeferrals}
	}
	size = size.AtMost(events, reasons.CircuitOpen)
	return size.AtMost(l.from.countFitting(), reasons.FetchBytes)
}

// fetchAndDispatch leases events, passes them on, and schedules the next fetch. It returns only fatal errors. If
// nothing succeeds in this process, pace tells it to pause after each event (OneInRound) or after each empty fetch
// (InRounds).
func (l *fetchLoop) fetchAndDispatch(ctx context.Context, plan limiter.Plan, size reasons.Size, pace breaker.Pace) error {
	l.schedule.rate.beginFetch() // lets the breaker start probes again
	wanted := size.Events
	size = l.chooseFetchSize(size, pace)
	l.report.logFetchSize(ctx, size)
	plan.Max = size.Events
	isFair := l.from.isFairToKeys()
	if isFair && l.backlogs.needRoundRobin {
		plan = plan.WithRoundRobin()
	}
	began := time.Now()
	// Clear wake-ups first, so that a notification during the fetch causes another one (TestHintDuringFetch).
	l.wakeups.forgetEvents(l.notifications)
	fetched, err := l.from.leaseEvents(ctx, plan, ordinaryFetch)
	isolatesNow := false
	if fetched.report.SuspectDue {
		isolatesNow = l.isolation.noteFound()
	}
	switch {
	case l.from.endsRun(err):
		return err
	case err != nil:
		l.schedule.backOff(l.from.chooseBackoff(ctx, err), reasons.StoreFails)
		return nil
	case isolatesNow: // the suspect must run alone, and shouldn't have to wait for these events
		l.leases.ReleaseUnstarted(slices.Concat(fetched.batches...))
		return nil
	}

	if isFair {
		l.backlogs.noteFetch(began, wanted, &fetched)
	}
	l.idleCalls.noteFetch(fetched)
	l.schedule.beginSpacing(began)
	if passed := l.breaker.Filter(ctx, fetched.batches, wanted); len(passed) > 0 { // the breaker keeps the rest
		l.schedule.rate.recordFetch(began, passed)
		l.limits.Admit(passed)
	}

	idleReason := reasons.NoEvents
	if fetched.report.KeyWaits {
		idleReason = reasons.KeysBusy
	}
	// Nothing succeeds here, but other processes' handlers might.
	letsOthersGoFirst := pace == breaker.OneInRound || (pace == breaker.InRounds && fetched.isEmpty)
	switch {
	case letsOthersGoFirst:
		l.schedule.backOff(breaker.ChooseRoundDelay(), reasons.CircuitOpen)
	case fetched.isEmpty:
		l.schedule.becomeIdle(began, idleReason)
		l.isolation.noteIdle()
	case fetched.report.LeavesNothing && l.notifications != nil && l.drain == nil: // a drain needs the empty fetch
		// Otherwise every live event would cost two fetches (TestFetchThatLeavesNothingIsNotRepeated).
		l.schedule.becomeIdle(began, idleReason)
	}
	return nil
}
