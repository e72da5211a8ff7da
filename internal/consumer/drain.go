package consumer

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/internal/lease"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// A drain is a run (a running consumer) that ends by itself when it has worked off the backlog. This file decides when. The drain owes one attempt to
// each event that was in the log at its start, if that event is due or becomes due because the drain has finished another. It must not end before that,
// and must not be kept alive by new events or retries.
//
// The ordinary fetch loop (loop.go) does the work. It reports each fetch and outcome to the note methods, and asks takeStep whether to go on. The
// drain ends at the first of these:
//
//   - A fetch finds nothing, and no backlog event was in flight when it began: such an event may block the next one of its key. This rule is off
//     with a rate per key or an open circuit, because events may then be due in a moment.
//   - Each partition has only other work: events that were appended since the start, or that the drain has tried (drain_lull.go).
//   - A rate limit has kept all events from the handlers for 3 seconds, or a circuit breaker for 7 (see also drain_deferred.go).
//
// No rule applies while the run is disturbed: the store fails, or possible poison messages are handled alone. Then nobody knows what is due.
//
// For example, of 201 events one fails. The drain finishes 200, the next fetch is empty, and the drain ends.

const (
	// drainRateTime is how long a drain waits for a rate. While the run is disturbed, the drain also checks again after this time.
	drainRateTime = 3 * time.Second
	// drainProbeTime is how long it waits for a success while a circuit breaker is open. Its probes (trial calls) with the newest events can be 6s apart.
	drainProbeTime = 7 * time.Second
	// drainBatchWait limits BatchWait, because no further events will fill the last batch.
	drainBatchWait = 100 * time.Millisecond
)

// drainOwner has the calls of a [Drain] to its run. Any goroutine may call groupConfig, and only the fetch loop the others.
type drainOwner interface {
	groupConfig() *GroupConfig
	// readPartitions returns nothing if the store fails, or the group has been replaced. The next fetch reports that.
	readPartitions(ctx context.Context) []PartitionInfo
	// fetchOnlyFrom leaves the other partitions out of all further fetches.
	fetchOnlyFrom(partitions []int)
	// wakeDeferred makes the events due that the circuit breaker has deferred (given back with a delay). It does nothing if the store cannot do that.
	wakeDeferred(ctx context.Context, ranges map[int][]store.Range) error
	isDisturbed() bool
	isLimited() bool
	hasOpenCircuit() bool
}

// Drain decides when a run ends by itself, and counts what it has finished. The methods that a run calls do nothing if it is nil.
type Drain struct {
	owner  drainOwner
	leases *lease.Manager
	ends   []int64 // the last sequence of each partition at the start

	mu          sync.Mutex           // handlers and the settler (which sends outcomes to the store) also use the next fields
	tried       map[store.Place]bool // events that have had their attempt and will come again, and those that the ordering puts behind them
	lulls       map[int]*lull        // by partition: what was fetched since its last progress; see drain_lull.go
	deferred    deferredEvents
	idleSince   time.Time // zero while handlers have work
	finished    int64
	deadLetters int64

	// Only the fetch loop uses the other fields.
	open       map[int]bool // the partitions from which it still fetches
	mayUnblock bool         // when the last fetch began, the run owned events behind which others may wait
	isEmpty    bool         // the last fetch has found nothing
	mustPoll   bool         // the last fetch has brought no event that the drain owes an attempt, so takeStep checks which partitions are done
}

// MakeDrain makes the consumer end by itself. Ends has the last sequence of each partition. Call it before ConsumeEvents.
func (r *Consumer) MakeDrain(ends []int64) *Drain {
	d := &Drain{
		owner: r.Run, leases: r.leases, ends: ends,
		tried: make(map[store.Place]bool), lulls: make(map[int]*lull), open: make(map[int]bool),
	}
	for p := range ends {
		if len(r.partitions) == 0 || slices.Contains(r.partitions, p) {
			d.open[p] = true
		}
	}
	if r.collector != nil {
		r.collector.wait = min(r.collector.wait, drainBatchWait)
	}
	r.breaker.IgnoreTime()
	r.drain = d
	return d
}

// Counts returns how many events the run has finished, and how many of these have become dead letters.
func (d *Drain) Counts() (finished, deadLetters int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.finished, d.deadLetters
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

// delaysWakeUp reports whether the drain must wait for the event before it wakes deferred ones. It would miss one that the store does not have back yet.
func (d *Drain) delaysWakeUp(l *lease.Lease) bool {
	return d.wasInLog(l) && (d.isActive(l) || l.IsDeferring())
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
		if d.wasInLog(l) {
			d.deferred.noteDecision(l, decision)
		}
		// A handler that returns rheo.Continue has done one step of a long job. That is progress, and the drain still owes it the next step.
		if decision.ComesAgain() && !decision.Continues {
			d.tried[l.Place()] = true
			continue
		}
		d.idleSince = time.Time{}
		if d.wasInLog(l) {
			delete(d.lulls, l.Event.Partition)
		}
		if decision.Outcome == store.Acknowledge && l.IsAckedTx() { // acknowledged in the handler's transaction, so noteSettled does not get it
			d.finished++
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
		d.finished++
	case makesDeadLetter(&s.Decision, s.Lease.Event.Attempt, d.owner.groupConfig().MaxAttempts):
		d.finished++
		d.deadLetters++
	}
}

// beginFetch must be followed by noteFetch if the fetch succeeds.
func (d *Drain) beginFetch() {
	if d != nil {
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
			delete(d.lulls, l.Event.Partition)
		} else if current := d.lulls[l.Event.Partition]; current != nil {
			current.delivered++
		}
	}
}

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
	if d.owner.isDisturbed() {
		if next != nil {
			next.endBy(time.Now().Add(drainRateTime))
		}
		return drainGoesOn
	}
	leases := d.leases.List()
	if !slices.ContainsFunc(leases, d.delaysWakeUp) && d.wakeIfDue(ctx, next) { // it has made deferred events due
		return drainNeedsFetch
	}
	// An empty fetch proves nothing if backlog events were in flight: once they are finished, the next events of their keys become due.
	if d.isEmpty && !d.mayUnblock && !d.expectsEvents() {
		return drainIsOver
	}
	if d.mustPoll && !slices.ContainsFunc(leases, d.isOwed) {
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
	return d.owner.groupConfig().RatePerKey.Events > 0 || d.owner.hasOpenCircuit()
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
	longest := drainRateTime
	if d.owner.hasOpenCircuit() {
		longest = drainProbeTime
	}
	next.endBy(d.idleSince.Add(longest))
	return time.Since(d.idleSince) >= longest
}

// The next methods implement [drainOwner].

func (r *Run) groupConfig() *GroupConfig      { return r.config.Load() }
func (r *Run) fetchOnlyFrom(partitions []int) { r.partitions = partitions }
func (r *Run) isDisturbed() bool              { return r.isolation.isBusy() || r.Health.Status(nil).Err != nil }
func (r *Run) isLimited() bool                { return r.limits.IsLimited() }
func (r *Run) hasOpenCircuit() bool           { return r.breaker.HasIncident() }

func (r *Run) readPartitions(ctx context.Context) []PartitionInfo {
	info, err := r.describeGroup(ctx)
	if err != nil || info.ID != r.groupID {
		return nil
	}
	return info.Partitions
}

func (r *Run) wakeDeferred(ctx context.Context, ranges map[int][]store.Range) error {
	if !r.Client.store.Capabilities().WakesHeld {
		return nil
	}
	ctx, end := r.fetches.WithTimeout(ctx, timing.MaxCallTime)
	defer end()
	_, err := r.repairGroup(ctx, store.RepairRequest{Action: store.Wake, Ranges: ranges})
	return err
}
