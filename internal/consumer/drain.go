package consumer

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/consumer/reasons"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// This file decides when a drain ends. A drain owes one attempt to each event that was in the log at its start, if that
// event is due or becomes due when the drain finishes another. It must not end before that, and new events or retries
// must not keep it alive.
//
// The ordinary fetch loop does the work, reports each fetch and outcome to the note methods, and asks takeStep whether
// to continue. The drain ends at the first of these:
//
//   - A fetch finds nothing, and no backlog event was in flight when it started (one could be blocking its key). This
//     doesn't apply with a per-key rate or during an incident, when events may become due at any moment.
//   - Every partition has only new events or events that were already tried (drain_lull.go).
//   - The handlers have been idle for DrainWait under a rate limit, 7 seconds during an incident, or 3 seconds
//     otherwise.
//
// A throttle may postpone these rules or end the drain early (drain_throttle.go). A redrive's lock (noteFetch) and a
// refused connection (drain_refusal.go) postpone them too. Before ending, the drain retries the events that overran an
// earlier deadline (drain_deadline.go). No rule applies while the run can't tell what is due (isDisturbed).

const (
	// drainIdleTime is how long the handlers may be idle without a limit to explain it. It is also how often the drain
	// rechecks while it is disturbed or waiting for a limit.
	drainIdleTime = 3 * time.Second
	// drainProbeTime is how long a drain waits for a success during an incident, in which probes can be 6 seconds
	// apart.
	drainProbeTime = 7 * time.Second
)

// Drain decides when a run ends by itself, and counts what it has finished. The methods that a run calls are no-ops on
// a nil Drain. Fields with their own type are modified only in the file that declares it.
type Drain struct {
	owner       drainOwner
	leases      *lease.Manager
	readBacklog BacklogReader
	wait        time.Duration // ConsumerOptions.DrainWait
	stopCause   func() error  // returns the error of the run's context
	ends        []int64       // each partition's last sequence at the start

	mu        sync.Mutex           // guards the following fields against handlers and the settler
	tried     map[store.Place]bool // had their attempt but are unfinished, or ordered behind such an event
	lulls     lulls
	idleSince time.Time // zero while handlers have work
	deadline  drainDeadline
	throttles drainThrottles
	refusals  drainRefusals
	failed    map[store.Place]bool
	counts    DrainCounts

	// Only the fetch loop uses the remaining fields.
	open       openPartitions
	leftovers  leftovers
	fetchedAt  time.Time // when the last fetch started
	polledAt   time.Time // when closePartitions last ran
	mayUnblock bool      // backlog events were in flight when the last fetch started
	isEmpty    bool      // the last fetch found nothing, and that result is still valid
	mustPoll   bool      // the last fetch returned no owed event, so check which partitions are done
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

// Counts returns what the run has done so far. If the group has finished all its events, those that were refused a
// connection don't count as failed, because another process has handled them.
func (d *Drain) Counts(isAllFinished bool) DrainCounts {
	if d == nil {
		return DrainCounts{}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	counts := d.counts
	counts.Failed = int64(len(d.failed))
	if !isAllFinished {
		d.addRefused(&counts)
	}
	return counts
}

// noteFailures must see handler results before the circuit breaker can turn a failure into a release.
func (d *Drain) noteFailures(batch []lease.Settlement) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range batch {
		decision := &batch[i].Decision
		d.noteRefusal(&batch[i])
		isFailure := decision.Outcome == store.Retry || decision.Outcome == store.Reject
		if isFailure && !decision.IsExcused {
			d.failed[batch[i].Lease.Place()] = true
			d.counts.LastError = decision.Reason
			d.refusals.noteOtherFailure()
		}
	}
}

// wasInLog reports whether the event was appended before the drain started.
func (d *Drain) wasInLog(l *lease.Lease) bool {
	return l.Event.Partition < len(d.ends) && l.Event.Sequence <= d.ends[l.Event.Partition]
}

// isOwed reports whether the drain owes the event an attempt.
func (d *Drain) isOwed(l *lease.Lease) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.wasInLog(l) && !d.tried[l.Place()]
}

// isActive reports whether the event is being handled or settled, or soon will be. That excludes circuit breaker probes
// and events waiting for a permit.
func (d *Drain) isActive(l *lease.Lease) bool {
	waitsForRate := d.owner.isLimited() && l.Permit == nil && l.IsQueued()
	return !l.IsProbe() && !waitsForRate
}

// noteDecisions records the final decisions. It doesn't see events that lease.Manager releases unstarted.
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
		if decision.IsExcused && d.awaitRefused(&batch[i]) {
			continue
		}
		// Continue counts as progress rather than an attempt, so the drain still owes the job its next step.
		if decision.ComesAgain() && !decision.Continues {
			d.tried[l.Place()] = true
			continue
		}
		d.idleSince = time.Time{}
		if d.wasInLog(l) {
			d.lulls.noteProgress(l.Event.Partition)
			d.throttles.noteProgress()
		}
		if decision.Outcome == store.Acknowledge && l.IsAckedTx() { // noteSettled doesn't see these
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
	case s.Decision.IsExcused:
		d.beginRetryWait(s)
	case s.Decision.MakesDeadLetter():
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
	// More events may follow skipped or dead ones.
	d.isEmpty = len(leases) == 0 && report.Skipped == 0 && len(report.Dead) == 0
	d.mustPoll = true
	ordering := d.owner.groupConfig().Ordering
	isBehind := make(map[orderedQueue]bool) // queues that are blocked by an event that was already tried
	d.mu.Lock()
	defer d.mu.Unlock()
	if report.IsLocked { // a redrive's lock is awaited like a short throttle, because it expires even if its holder has died
		d.throttles.await(time.Now())
	}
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

// orderedQueue identifies a series of events that are handled one at a time.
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

// drainStep tells the fetch loop what to do next.
type drainStep int

const (
	drainGoesOn drainStep = iota
	drainNeedsFetch
	drainIsOver
)

// takeStep runs after each step of the fetch loop. Next is the loop's upcoming wait, which the drain may shorten, or
// nil if the loop continues immediately.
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
	// An empty fetch proves nothing if backlog events were in flight, because finishing them may unblock their keys.
	if d.isEmpty && !d.mayUnblock && !d.expectsEvents() {
		return drainIsOver
	}
	// A limit may prevent fetches for a long time, even though the backlog is done.
	isPollDue := len(leases) == 0 && time.Since(timing.Later(d.fetchedAt, d.polledAt)) >= drainIdleTime
	if (d.mustPoll || isPollDue) && !slices.ContainsFunc(leases, d.isOwed) {
		d.polledAt = time.Now()
		d.closePartitions(ctx)
	}
	d.mustPoll = false
	if len(d.open) == 0 {
		return drainIsOver
	}
	if next == nil {
		return drainGoesOn
	}
	next.room = true // the next lease to end may be the drain's last work
	isBusy := next.reason == reasons.PoolBusy || slices.ContainsFunc(leases, d.isActive)
	if d.hasWaitedEnough(isBusy, next) {
		return drainIsOver
	}
	if d.isEmpty && d.mayUnblock && !slices.ContainsFunc(leases, d.wasInLog) { // only another fetch can tell
		d.mayUnblock = false
		d.isEmpty = false
		return drainNeedsFetch
	}
	return drainGoesOn
}

// expectsEvents reports whether events may become due shortly after an empty fetch. The store skips keys whose rate is
// used up, and events that the circuit breaker has deferred.
func (d *Drain) expectsEvents() bool {
	return d.owner.groupConfig().RatePerKey.Events > 0 || d.owner.hasIncident()
}

// hasWaitedEnough reports whether the handlers have been idle for too long. If not, it limits next to that time.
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
