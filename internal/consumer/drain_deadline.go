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

// A shutdown costs an interrupted event no attempt. So ten events that hang would take all handlers of each run of a
// cron job, forever. Three rules keep a drain with a deadline going:
//
//  1. It begins with the events that earlier runs have left (drain_leftovers.go). So an interrupted job gets a whole run.
//  2. A call that has had a whole run and is still interrupted has failed. Its stored error marks it as an overrun.
//  3. It postpones overruns until its other work is done, and then takes those with the fewest attempts first. They no
//     longer get a whole run, so each interruption counts, and they end as dead letters.
//
// The backoff cannot replace the third rule: it is always over when a nightly job runs again.

// reasonOverrun is stored, and later runs compare it. So it must not change.
const reasonOverrun = "the handler has worked past the deadline of Drain"

// firstCallTime is how long the events of the first fetch may need to reach their handlers.
const firstCallTime = drainBatchWait + 150*time.Millisecond

// drainDeadline has the state of these rules. Drain.mu guards it. Its zero value is for a drain without a deadline.
type drainDeadline struct {
	at time.Time
	// workBegan is when the drain got its first events. A slow store moves it by at most a quarter of the time, because
	// a shorter run proves nothing about a job.
	workBegan  time.Time
	hasWork    bool                  // it has got some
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

// isPastFirstCalls reports whether an event that is fetched now comes too late for a whole run.
func (d *drainDeadline) isPastFirstCalls() bool {
	return d.hasWork && time.Since(d.workBegan) > firstCallTime
}

// isOverrun reports whether the last attempt of the event has outlasted a drain.
func isOverrun(l *lease.Lease) bool {
	return l.AttemptOfStep() > 1 && strings.HasPrefix(l.StoredText, reasonOverrun)
}

// hasOutlasted reports whether the interruption of a call counts as a failed attempt. A call that began within
// StopTimeout of the first has had as much time as the deadline allows.
func (d *Drain) hasOutlasted(l *lease.Lease, stopTimeout time.Duration) bool {
	if d == nil || !errors.Is(d.stopCause(), context.DeadlineExceeded) || !l.HasBegun() {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	lateness := time.Since(d.deadline.workBegan) - l.TimeSinceBegin()
	return isOverrun(l) || lateness <= max(stopTimeout, firstCallTime)
}

// postponeOverruns gives back the batches that must wait for other work, and returns the rest.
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

// resumeOverruns makes the postponed events with the fewest attempts due, and reports whether the drain must go on. If
// the store fails, they wait for the next run.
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

// takePostponed returns the next events to resume, in order, and resets the measures that would end the drain.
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
