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

// This file is one step of the fetch loop (loop.go): an ordinary fetch, as opposed to that of a suspect (suspects.go).
// The loop fetches from the store (l.from) for a dispatcher (l.to). Each part has its say, in this order:
//
//  1. The schedule says whether it is time.
//  2. The dispatcher says how many events the handlers can take.
//  3. The limiter lowers that number to what the group's rates and pauses allow. The result is the plan.
//  4. The circuit breaker may raise it, if it expects to defer some of the events.
//  5. The store leases events. They pass the breaker and the limiter, which hands them to the dispatcher.
//
// Each fetched lease must be passed on or released, or it would be renewed forever. Wait here only for a slot or the store: otherwise return a waitFor.

// fetchIfDue makes one fetch, unless something speaks against it. Then it returns what to wait for. Nil means that the loop goes on at once.
func (l *fetchLoop) fetchIfDue(ctx context.Context, pace breaker.Pace) (*waitFor, error) {
	if pace == breaker.NotNow {
		return &waitFor{reason: reasons.SlowEventsQueued, room: true}, nil
	}
	if wait := l.schedule.findWait(); wait != nil {
		return wait, nil
	}
	if l.slots.isNeeded() { // the slots limit how many idle runs of a client call the store at once
		if !l.slots.take(ctx) { // the run stops
			return nil, nil
		}
		defer l.slots.free()
	}
	size, perKey := l.countDemand()
	plan, err := l.limits.PlanFetch(ctx, size.Events, perKey) // with an error, plan.Max is 0
	size = size.AtMost(plan.Max, plan.Reason)
	switch {
	case l.from.endsRun(err):
		return nil, err
	case plan.HasNoPlace: // it asks for one again only if the store still has events, so a quiet group stays quiet
		l.schedule.becomeIdle(time.Now(), reasons.NoSlot)
		return nil, nil
	case plan.Max == 0:
		return &waitFor{reason: size.Reason, room: true, until: plan.Retry.Time()}, nil
	case !l.from.hasPartitionToFetch():
		return &waitFor{reason: reasons.RenewalsFail, room: true}, nil
	case plan.LeasesNothing(): // the limiter allows a fetch, but no event of any key
		return nil, l.sortNewEvents(ctx, plan)
	}
	return nil, l.fetchAndDispatch(ctx, plan, size, pace)
}

// sortNewEvents makes a fetch in which the store only sorts new events into the queues of their keys. It returns only an error that ends the run.
func (l *fetchLoop) sortNewEvents(ctx context.Context, plan limiter.Plan) error {
	_, _, err := l.from.fetchDeliveries(ctx, plan, ordinaryFetch)
	if l.from.endsRun(err) {
		return err
	}
	return nil
}

// countDemand returns what the handlers can take, in all and of one key. Under limits, permits bound that.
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
	if l.from.isKeyOrdered() { // one handler gets all events of a key
		return size, perHandler
	}
	return size, store.MaxBatch
}

// chooseFetchSize applies the last two steps to the number of events that the handlers and the limits allow.
func (l *fetchLoop) chooseFetchSize(size reasons.Size, pace breaker.Pace) reasons.Size {
	events := l.breaker.ChooseFetchSize(size.Events, pace)
	if events > size.Events {
		size = reasons.Size{Events: events, Reason: reasons.ExpectsDeferrals}
	}
	size = size.AtMost(events, reasons.CircuitOpen)
	return size.AtMost(l.from.countFitting(), reasons.FetchBytes)
}

// fetchAndDispatch leases events, passes them on, and schedules the next fetch. It returns only an error that ends the run. Pace is the circuit
// breaker's advice for a process in which nothing succeeds: to pause after each event (OneInRound), or after each empty fetch (InRounds).
func (l *fetchLoop) fetchAndDispatch(ctx context.Context, plan limiter.Plan, size reasons.Size, pace breaker.Pace) error {
	l.schedule.rate.beginFetch() // lets the breaker begin probes again
	wanted := size.Events
	size = l.chooseFetchSize(size, pace)
	l.report.logFetchSize(ctx, size)
	plan.Max = size.Events
	isFair := l.from.isFairToKeys()
	if isFair && l.backlogs.needRoundRobin {
		plan = plan.WithRoundRobin()
	}
	began := time.Now()
	l.wakeups.forgetEvents(l.notifications) // before the fetch, so that a notification during it causes another (TestHintDuringFetch)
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
	case isolatesNow: // a suspect is handled with nothing else in flight in the process, and must not wait for these events
		l.leases.ReleaseUnstarted(slices.Concat(fetched.batches...))
		return nil
	}

	if isFair {
		l.backlogs.noteFetch(began, wanted, &fetched)
	}
	l.slots.noteFetch(fetched)
	l.schedule.beginSpacing(began)
	if passed := l.breaker.Filter(ctx, fetched.batches, wanted); len(passed) > 0 { // the breaker takes care of the others
		l.schedule.rate.recordFetch(began, passed)
		l.limits.Admit(passed)
	}

	idleReason := reasons.NoEvents
	if fetched.report.KeyWaits {
		idleReason = reasons.KeysBusy
	}
	letsOthersGoFirst := pace == breaker.OneInRound || (pace == breaker.InRounds && fetched.isEmpty) // the handlers of other processes may succeed
	switch {
	case letsOthersGoFirst:
		l.schedule.backOff(breaker.ChooseRoundDelay(), reasons.CircuitOpen)
	case fetched.isEmpty:
		l.schedule.becomeIdle(began, idleReason)
		l.isolation.noteIdle()
	case fetched.report.LeavesNothing && l.notifications != nil && l.drain == nil: // a drain needs the empty fetch
		// Without this, a live event costs two fetches (TestFetchThatLeavesNothingIsNotRepeated).
		l.schedule.becomeIdle(began, idleReason)
	}
	return nil
}
