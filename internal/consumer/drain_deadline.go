package consumer

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/lease"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// An event that a shutdown interrupts doesn't use up an attempt, so ten hanging events could occupy all handlers in
// every run of a cron job, forever. Three rules keep a drain with a deadline making progress:
//
//   - It starts with the events that earlier runs left (drain_leftovers.go), so that an interrupted job gets a whole
//     run.
//   - A call that had a whole run and is still interrupted counts as failed. Its stored error marks it as an overrun.
//   - It postpones overruns until its other work is done, and then starts with those that have the fewest attempts.
//     Every further interruption counts as a failure, so they eventually become dead letters.
//
// Backoff can't replace the third rule, because it has always expired by the time a nightly job runs again. A
// shorter HandlerTimeout is no solution either, because it would fail jobs that do fit within the deadline.

// reasonOverrun must not change, because later runs look for it in stored errors.
const reasonOverrun = "the handler has worked past the deadline of Drain"

// firstCallTime is how long the first fetch's events may take to reach their handlers.
const firstCallTime = drainBatchWait + 150*time.Millisecond

// drainDeadline is guarded by Drain.mu. The zero value means that the drain has no deadline.
type drainDeadline struct {
	at time.Time
	// workBegan is when the drain got its first events. It is never later than a quarter of the way to the deadline,
	// because a shorter run proves nothing about a job.
	workBegan  time.Time
	hasWork    bool                  // the drain has got events
	postponed  map[int][]store.Place // by attempt
	maxAttempt int                   // overruns with a higher attempt are postponed
}

func newDrainDeadline(ctx context.Context) drainDeadline {
	at, ok := ctx.Deadline()
	if !ok {
		return drainDeadline{}
	}
	return drainDeadline{at: at, workBegan: time.Now().Add(time.Until(at) / 4), postponed: make(map[int][]store.Place)}
}

// isPastFirstCalls reports whether an event fetched now would be too late to get a whole run.
func (d *drainDeadline) isPastFirstCalls() bool {
	return d.hasWork && time.Since(d.workBegan) > firstCallTime
}

// isOverrun reports whether the event's last attempt ran past a drain's deadline.
func isOverrun(l *lease.Lease) bool {
	return l.AttemptOfStep() > 1 && strings.HasPrefix(l.StoredText, reasonOverrun)
}

// hasOutlasted reports whether interrupting a call counts as a failed attempt. A call that started within StopTimeout
// of the first one has had as much time as the deadline allows.
func (d *Drain) hasOutlasted(l *lease.Lease, stopTimeout time.Duration) bool {
	if d == nil || !errors.Is(d.stopCause(), context.DeadlineExceeded) || !l.HasBegun() {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	lateness := time.Since(d.deadline.workBegan) - l.TimeSinceBegin()
	return isOverrun(l) || lateness <= max(stopTimeout, firstCallTime)
}

// postponeOverruns releases the batches that start with an overrun whose turn hasn't come, and returns the rest.
func (d *Drain) postponeOverruns(batches [][]*lease.Lease) (kept [][]*lease.Lease) {
	if d == nil {
		return batches
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	state := &d.deadline
	if state.at.IsZero() {
		return batches
	}
	for _, batch := range batches {
		first := batch[0]
		attempt := first.Event.Attempt
		if !isOverrun(first) || attempt <= state.maxAttempt || first.Token.Alone || !d.wasInLog(first) {
			kept = append(kept, batch)
			continue
		}
		state.postponed[attempt] = append(state.postponed[attempt], first.Place())
		d.leases.ReleaseLater(first, max(time.Until(state.at), 0))
		d.leases.ReleaseUnstarted(batch[1:])
	}
	if len(kept) > 0 {
		state.hasWork = true
		state.workBegan = timing.Earlier(state.workBegan, time.Now())
	}
	return kept
}

// resumeOverruns makes the postponed events with the fewest attempts due, and reports whether the drain must continue.
// If the store fails, they wait for the next run.
func (d *Drain) resumeOverruns(ctx context.Context) bool {
	places := d.takePostponed()
	for chunk := range slices.Chunk(places, store.MaxBatch) {
		ranges := make(map[int][]store.Range)
		for _, p := range chunk {
			ranges[p.Partition] = store.ExtendRanges(ranges[p.Partition], p.Sequence)
		}
		d.open.reopen(chunk)
		if err := d.owner.retryNow(ctx, ranges); err != nil {
			return false
		}
		d.owner.fetchOnlyFrom(d.open.list())
	}
	return len(places) > 0
}

// takePostponed returns the next events to resume, sorted, and resets the conditions that would end the drain.
func (d *Drain) takePostponed() []store.Place {
	d.mu.Lock()
	defer d.mu.Unlock()
	state := &d.deadline
	if len(state.postponed) == 0 {
		return nil
	}
	state.maxAttempt = slices.Min(slices.Collect(maps.Keys(state.postponed)))
	places := state.postponed[state.maxAttempt]
	delete(state.postponed, state.maxAttempt)
	d.idleSince = time.Time{}
	clear(d.lulls)
	d.distrustEmptyFetch()
	slices.SortFunc(places, func(a, b store.Place) int {
		return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Sequence, b.Sequence))
	})
	return slices.Compact(places)
}
