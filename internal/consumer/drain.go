package consumer

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// This file decides when a drain has worked off its backlog, and ends. The drain owes one attempt to each event that
// was in the log at its start, if that event is due or becomes due because the drain has finished another. It must not
// end before that, and must not be kept alive by new events or retries.
//
// The ordinary fetch loop (loop.go) does the work. It reports each fetch and outcome to the note methods, and asks takeStep whether to go on. The
// drain ends at the first of these:
//
//   - A fetch finds nothing, and no backlog event was in flight when it began: such an event may block the next one of its key. This rule is off
//     with a rate per key or an incident, because events may then be due in a moment.
//   - Each partition has only other work: events that were appended since the start, or that the drain has tried (drain_lull.go).
//   - A rate limit has kept all events from the handlers for DrainWait, an incident for 7 seconds,
//     or anything else for 3 seconds.
//
// A throttle may postpone these rules, or end the drain earlier (drain_throttle.go).
//
// Before it ends, it turns to the events that have outlasted an earlier deadline (drain_deadline.go).
//
// No rule applies while the run is disturbed: the store fails, suspects are handled, or it has yet to learn its slots. Then nobody knows what is due.
//
// For example, of 201 events one fails. The drain finishes 200, the next fetch is empty, and the drain ends.

const (
	// drainIdleTime is how long the handlers may be idle if no limit explains that. The drain also checks again after
	// this time, while the run is disturbed or waits for a limit.
	drainIdleTime = 3 * time.Second
	// drainProbeTime is how long it waits for a success during an incident. Probes with the newest events can be 6s apart.
	drainProbeTime = 7 * time.Second
)

// Drain decides when a run ends by itself, and counts what it has finished. The methods that a run calls do nothing if it is nil.
// A part with a type of its own changes only in the file of that type.
type Drain struct {
	owner       drainOwner
	leases      *lease.Manager
	readBacklog BacklogReader
	wait        time.Duration // ConsumerOptions.DrainWait
	stopCause   func() error  // the error of the run's context
	ends        []int64       // the last sequence of each partition at the start

	mu        sync.Mutex           // handlers and the settler (which sends outcomes to the store) also use the next fields
	tried     map[store.Place]bool // events that have had their attempt and will come again, and those that the ordering puts behind them
	lulls     lulls
	idleSince time.Time // zero while handlers have work
	deadline  drainDeadline
	throttles drainThrottles
	failed    map[store.Place]bool
	counts    DrainCounts

	// Only the fetch loop uses the other fields.
	open       openPartitions
	leftovers  leftovers
	fetchedAt  time.Time // when the last fetch began
	polledAt   time.Time // when the drain last checked which partitions are done
	mayUnblock bool      // when the last fetch began, the run owned events behind which others may wait
	isEmpty    bool      // the last fetch has found nothing, and that still counts
	mustPoll   bool      // the last fetch has brought no event that the drain owes an attempt, so takeStep checks which partitions are done
}

// adoptBacklog is called once, before the first fetch. Partitions is ConsumerOptions.Partitions.
func (d *Drain) adoptBacklog(backlog Backlog, partitions []int) {
	d.mu.Lock() // for LogEndsAtStart
	d.ends = backlog.Ends
	d.mu.Unlock()
	d.open.openChosen(partitions, len(d.ends))
	if !d.deadline.at.IsZero() {
		d.leftovers = newLeftovers(backlog.Leftovers, d.open)
	}
	d.throttles.noteStored(backlog.Throttles)
}

// DrainCounts has the fields of rheo.DrainResult that the run knows.
type DrainCounts struct {
	Finished, DeadLetters, Failed int64
	LastError                     string
}

// Counts returns what the run has done.
func (d *Drain) Counts() DrainCounts {
	d.mu.Lock()
	defer d.mu.Unlock()
	counts := d.counts
	counts.Failed = int64(len(d.failed))
	return counts
}

// noteFailures takes the results of handlers, before the circuit breaker may turn a failure into a release.
func (d *Drain) noteFailures(batch []lease.Settlement) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range batch {
		decision := &batch[i].Decision
		if decision.Outcome == store.Retry || decision.Outcome == store.Reject {
			d.failed[batch[i].Lease.Place()] = true
			d.counts.LastError = decision.Reason
		}
	}
}

// wasInLog reports whether the event was appended before the drain began.
func (d *Drain) wasInLog(l *lease.Lease) bool {
	return l.Event.Partition < len(d.ends) && l.Event.Sequence <= d.ends[l.Event.Partition]
}

// isOwed reports whether the drain owes the event an attempt.
func (d *Drain) isOwed(l *lease.Lease) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.wasInLog(l) && !d.tried[l.Place()]
}

// isActive reports whether the event is with a handler or the settler, or will soon be. Probes of the circuit breaker do not count, and neither do
// events that wait for a permit of the limiter.
func (d *Drain) isActive(l *lease.Lease) bool {
	waitsForRate := d.owner.isLimited() && l.Permit == nil && l.IsQueued()
	return !l.IsProbe() && !waitsForRate
}

// noteDecisions takes what handlers, the circuit breaker and the limiter have decided. It never sees leases that lease.Manager releases unstarted.
func (d *Drain) noteDecisions(batch []lease.Settlement) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range batch {
		l := batch[i].Lease
		decision := &batch[i].Decision
		if decision.IsThrottle && decision.Delay > 0 {
			d.tried[l.Place()] = !d.throttles.noteThrottle(&batch[i])
			continue
		}
		// A handler that returns rheo.Continue has done one step of a long job. That is progress, and the drain still owes it the next step.
		if decision.ComesAgain() && !decision.Continues {
			d.tried[l.Place()] = true
			continue
		}
		d.idleSince = time.Time{}
		if d.wasInLog(l) {
			d.lulls.noteProgress(l.Event.Partition)
			d.throttles.noteProgress()
		}
		if decision.Outcome == store.Acknowledge && l.IsAckedTx() { // acknowledged in the handler's transaction, so noteSettled does not get it
			d.counts.Finished++
		}
	}
}

// noteSettled counts a settlement that the store has accepted.
func (d *Drain) noteSettled(s *lease.Settlement) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case s.Decision.Outcome == store.Acknowledge:
		d.counts.Finished++
	case makesDeadLetter(&s.Decision, s.Lease.Event.Attempt, d.owner.groupConfig().MaxAttempts):
		d.counts.Finished++
		d.counts.DeadLetters++
	}
}

// beginFetch must be followed by noteFetch if the fetch succeeds.
func (d *Drain) beginFetch() {
	if d != nil {
		d.fetchedAt = time.Now()
		d.isEmpty = false
		d.mayUnblock = slices.ContainsFunc(d.leases.List(), d.wasInLog)
	}
}

func (d *Drain) noteFetch(leases []lease.Lease, report *store.FetchReport) {
	if d == nil {
		return
	}
	d.isEmpty = len(leases) == 0 && report.Skipped == 0 && len(report.Dead) == 0 // more may follow behind skipped or dead events
	d.mustPoll = true
	ordering := d.owner.groupConfig().Ordering
	isBehind := make(map[orderedQueue]bool) // ordered queues that begin with a tried event, which blocks the rest
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range leases {
		l := &leases[i]
		queue, isOrdered := findQueue(l, ordering)
		if d.wasInLog(l) && (isBehind[queue] || d.tried[l.Place()]) {
			d.tried[l.Place()] = true
			isBehind[queue] = isOrdered
		}
		if d.wasInLog(l) && !d.tried[l.Place()] {
			d.mustPoll = false
			d.lulls.noteProgress(l.Event.Partition)
		} else {
			d.lulls.noteOtherWork(l.Event.Partition)
		}
	}
}

// distrustEmptyFetch keeps the last fetch from ending the drain. Call it after noteFetch.
func (d *Drain) distrustEmptyFetch() { d.isEmpty = false }

// orderedQueue names events that are handled one after the other.
type orderedQueue struct {
	partition int
	key       string
}

func findQueue(l *lease.Lease, ordering string) (queue orderedQueue, isOrdered bool) {
	if ordering == byKey {
		return orderedQueue{l.Event.Partition, l.Key}, l.Key != ""
	}
	return orderedQueue{partition: l.Event.Partition}, ordering == byPartition
}

// drainStep tells the fetch loop how to go on.
type drainStep int

const (
	drainGoesOn drainStep = iota
	drainNeedsFetch
	drainIsOver
)

// takeStep follows each step of the fetch loop. Next describes the loop's coming wait, and is nil if it goes on at once. The drain may shorten that wait.
func (d *Drain) takeStep(ctx context.Context, next *waitFor) drainStep {
	if d == nil || next == nil && !d.mustPoll {
		return drainGoesOn
	}
	step := d.chooseStep(ctx, next)
	if step == drainIsOver && d.resumeOverruns(ctx) {
		return drainNeedsFetch
	}
	return step
}

// chooseStep applies the rules at the top of this file.
func (d *Drain) chooseStep(ctx context.Context, next *waitFor) drainStep {
	if d.owner.isDisturbed() {
		if next != nil {
			next.endBy(time.Now().Add(drainIdleTime))
		}
		return drainGoesOn
	}
	leases := d.leases.List()
	step := d.followThrottles(len(leases) > 0, next)
	if step != drainGoesOn {
		return step
	}
	// An empty fetch proves nothing if backlog events were in flight: once they are finished, the next events of their keys become due.
	if d.isEmpty && !d.mayUnblock && !d.expectsEvents() {
		return drainIsOver
	}
	// A limit may allow no fetch for long, although the backlog is done.
	isPollDue := len(leases) == 0 && time.Since(timing.Later(d.fetchedAt, d.polledAt)) >= drainIdleTime
	if (d.mustPoll || isPollDue) && !slices.ContainsFunc(leases, d.isOwed) {
		d.polledAt = time.Now()
		d.closePartitions(ctx) // removes the partitions with only other work from d.open
	}
	d.mustPoll = false
	if len(d.open) == 0 {
		return drainIsOver
	}
	if next == nil {
		return drainGoesOn
	}
	next.room = true // also wake up when a lease ends, because it may have been the last work of the drain
	if d.hasWaitedEnough(slices.ContainsFunc(leases, d.isActive), next) {
		return drainIsOver
	}
	if d.isEmpty && d.mayUnblock && !slices.ContainsFunc(leases, d.wasInLog) { // only another fetch can tell
		d.mayUnblock = false
		d.isEmpty = false
		return drainNeedsFetch
	}
	return drainGoesOn
}

// expectsEvents reports whether events may be due in a moment, although a fetch has found none. The store skips keys whose rate is used up, and
// events that the circuit breaker has deferred.
func (d *Drain) expectsEvents() bool {
	return d.owner.groupConfig().RatePerKey.Events > 0 || d.owner.hasIncident()
}

// hasWaitedEnough reports whether the handlers have had no work for too long. Otherwise it makes the wait end by then.
func (d *Drain) hasWaitedEnough(isActive bool, next *waitFor) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if isActive {
		d.idleSince = time.Time{}
		return false
	}
	d.idleSince = cmp.Or(d.idleSince, time.Now())
	longest := drainIdleTime
	if d.owner.isLimited() || d.owner.hasOwnRate() {
		longest = d.wait
	}
	if d.owner.hasIncident() {
		longest = max(longest, drainProbeTime)
	}
	end := d.throttles.postponeEnd(d.idleSince.Add(longest))
	next.endBy(end)
	next.endBy(time.Now().Add(drainIdleTime))
	return !time.Now().Before(end)
}
