package jobs

import (
	"context"
	"errors"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/timing"
	"github.com/rheo-go/rheo/store"
)

// An event can end without its handler knowing: it keeps crashing the process, or an operator gives it up, seeks past
// it or erases it. Its job would stay unfinished and keep its key, so the table's consumer reconciles such rows with
// the state of their events. It learns of dead letters within seconds, and finds the rest with a slow sweep.
//
// The row is always read before the event's state, so that its version protects a job that has run in between. A job
// that is wrongly marked as failed isn't lost either, because a failed job runs when its event is delivered.

const sweepInterval = 10 * time.Second

// keepReconciling returns when ctx is cancelled.
func (q *queue) keepReconciling(ctx context.Context) {
	letters := &newLetters{ids: make(map[string]bool), arrived: make(chan struct{}, 1)}
	var tasks sync.WaitGroup
	tasks.Go(func() {
		q.repeat(ctx, func() error {
			return q.group.WatchDeadLetters(ctx, func(_ context.Context, letter rheo.DeadLetter) error {
				letters.add(q.jobID(letter.ID))
				return nil
			})
		})
	})
	tasks.Go(func() { q.repeat(ctx, func() error { return q.reconcileLetters(ctx, letters) }) })
	var sweeps []*sweep
	for _, status := range []Status{Running, Queued, Retrying, Cancelled} {
		sweeps = append(sweeps, &sweep{status: status, quietTime: sweepInterval})
	}
	q.repeat(ctx, func() (err error) {
		for _, s := range sweeps {
			err = errors.Join(err, q.advanceSweep(ctx, s))
		}
		return err
	})
	tasks.Wait()
}

// reconcileAfterDrain checks the oldest jobs that are due but unfinished, because a drain is often over before
// keepReconciling has done anything. A complete drain leaves few such jobs. A running job may belong to another
// process that has committed and has yet to save the result, so only a dead letter ends it.
func (q *queue) reconcileAfterDrain(ctx context.Context) {
	const mostHealthy = 10
	for _, status := range []Status{Queued, Retrying, Running} {
		s := &sweep{status: status, needsDeadLetter: status == Running}
		for range mostHealthy {
			if err := q.advanceSweep(ctx, s); err != nil {
				q.warn(ctx, "cannot compare the jobs with their events; the next run tries again", err)
				return
			}
			if s.after == nil {
				break
			}
		}
	}
}

// repeat calls step until ctx is cancelled, with a pause after each call. No error ends the consumer.
func (q *queue) repeat(ctx context.Context, step func() error) {
	for ctx.Err() == nil {
		if err := step(); err != nil {
			q.warn(ctx, "cannot compare the jobs with their events; trying again", err)
		}
		timing.WaitUnlessEnded(sweepInterval, ctx.Done())
	}
}

// newLetters collects the job IDs of dead letters, so that they can be looked up together. At a start, that is every
// dead letter of the group.
type newLetters struct {
	mu      sync.Mutex
	ids     map[string]bool
	arrived chan struct{}
}

func (l *newLetters) add(ids ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		l.ids[id] = true
	}
	timing.TrySend(l.arrived)
}

func (l *newLetters) take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	ids := slices.Collect(maps.Keys(l.ids))
	clear(l.ids)
	return ids
}

// reconcileLetters returns when ctx is cancelled, or with the first error.
func (q *queue) reconcileLetters(ctx context.Context, letters *newLetters) error {
	const gatherTime = 100 * time.Millisecond
	for {
		select {
		case <-letters.arrived:
		case <-ctx.Done():
			return nil
		}
		timing.WaitUnlessEnded(gatherTime, ctx.Done())
		for ids := letters.take(); len(ids) > 0; {
			n := min(len(ids), listSize)
			if err := q.reconcileUnfinished(ctx, ids[:n]); err != nil {
				letters.add(ids...)
				return err
			}
			ids = ids[n:]
		}
	}
}

func (q *queue) reconcileUnfinished(ctx context.Context, ids []string) error {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	ids, err := q.db.direct().readStrings(ctx, "list_unfinished", appendList(nil, ids)...)
	if err != nil {
		return err
	}
	for _, id := range ids {
		r, err := q.db.findRecord(ctx, id)
		if err == nil && r != nil && !r.Status.isFinished() && r.group == q.group.Name() {
			_, err = q.reconcile(ctx, r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// sweep is a cursor in the jobs of one status that are due but haven't changed for quietTime.
type sweep struct {
	status          Status
	quietTime       time.Duration
	needsDeadLetter bool    // leaves a job alone unless its event is a dead letter
	after           *record // nil at the beginning
}

// advanceSweep reconciles jobs until it has checked one that is healthy, so that a backlog costs next to nothing.
func (q *queue) advanceSweep(ctx context.Context, s *sweep) error {
	for {
		isOrphan, err := q.sweepOne(ctx, s)
		if err != nil || !isOrphan {
			return err
		}
	}
}

func (q *queue) sweepOne(ctx context.Context, s *sweep) (isOrphan bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	name := "next_quiet"
	if s.status == Cancelled {
		name = "next_quiet_cancelled"
	}
	var afterTime int64 = math.MinInt64
	afterID := ""
	if s.after != nil {
		afterTime = s.after.RunAt.UnixMicro()
		afterID = s.after.ID
	}
	quietSince := time.Now().Add(-s.quietTime).UnixMicro()
	records, err := q.db.direct().readRecords(ctx, name, string(s.status), q.stream.Name(), q.group.Name(), afterTime, afterID, quietSince)
	if err != nil {
		return false, err
	}
	if len(records) == 0 {
		s.after = nil
		return false, nil
	}
	s.after = records[0]
	if s.needsDeadLetter {
		state, err := q.findState(ctx, records[0])
		if err != nil && !errors.Is(err, rheo.ErrNotFound) {
			return false, err
		}
		if state.State != rheo.StateDeadLetter {
			return false, nil
		}
	}
	return q.reconcile(ctx, records[0])
}

// reconcile finishes a job whose event will not be delivered again, and reports whether that was the case.
func (q *queue) reconcile(ctx context.Context, r *record) (isOrphan bool, err error) {
	state, err := q.findState(ctx, r)
	c := &change{id: r.ID, from: r.version, to: rand.Int64(), status: Failed}
	switch {
	case errors.Is(err, rheo.ErrNotFound) && ctx.Err() == nil:
		c.setFailure("the job's event was removed before the job had finished")
	case err != nil:
		return false, err
	case state.State == rheo.StateDeadLetter:
		c.setFailure(state.Error)
	case state.State == rheo.StateFinished && r.Status != Cancelled: // the handler acknowledged it without the table
		c.status = Succeeded
	case state.State == rheo.StateErased:
		c.status = Cancelled
		if _, err := q.db.update(ctx, "erase", time.Now().UnixMicro(), r.ID); err != nil {
			return false, err
		}
	case slices.Contains(endedStates, state.State):
		c.setFailure("the job's event ended before the job had finished: " + state.String())
	default:
		return false, nil
	}
	if r.Status == Cancelled {
		c.status = Cancelled
		c.failure = nil
	}
	_, err = q.db.saveOrCancel(ctx, c)
	if errors.Is(err, errTakenOver) {
		return false, nil
	}
	return true, err
}

// endedStates are listed instead of the others, so that a state that is added later is left alone.
var endedStates = []rheo.State{
	rheo.StateFinished, rheo.StateHandledOrDiscarded, rheo.StateHandledOrSkipped, rheo.StateFiltered, rheo.StateBeforeStart,
}

func (q *queue) findState(ctx context.Context, r *record) (rheo.EventState, error) {
	switch {
	case r.sequence > 0:
		return q.group.StateOf(ctx, rheo.Event{Partition: r.partition, Sequence: r.sequence})
	case r.isErased(): // without its key, the event can't be found
		return rheo.EventState{State: rheo.StateErased}, nil
	}
	// The row of an event that has never been delivered doesn't say whether jobID has added the stream's name.
	if len(r.ID) <= store.MaxNameBytes {
		state, err := q.group.StateOf(ctx, rheo.Event{Key: r.Key, ID: r.ID})
		if !errors.Is(err, rheo.ErrNotFound) {
			return state, err
		}
	}
	return q.group.StateOf(ctx, rheo.Event{Key: r.Key, ID: strings.TrimPrefix(r.ID, r.Stream+"/")})
}
