package rheo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/heartbeat"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/store"
)

// Package jobs calls these functions through internal_hooks.go, to say what a job is waiting for and to end that wait.

// findJobObstacle is like explainWait, in the words of jobs. queue is the name of the stream with the job's normal priority.
func (g *Group) findJobObstacle(ctx context.Context, queue string, r *jobtable.Row, f *jobtable.Fate) (jobtable.Obstacle, error) {
	names := slices.DeleteFunc(jobtable.ListStreamNames(queue), func(name string) bool { return len(name) > store.MaxNameBytes })
	priorities, err := g.stream.client.Groups(ctx, names...)
	if err != nil {
		return jobtable.Obstacle{}, err
	}
	priorities = slices.DeleteFunc(priorities, func(info GroupInfo) bool { return info.Name != g.name })
	own := slices.IndexFunc(priorities, func(info GroupInfo) bool { return info.Stream == g.stream.name })
	if own < 0 || f.Partition >= len(priorities[own].Partitions) {
		return jobtable.Obstacle{}, errGroupReplaced
	}
	info := &priorities[own]
	switch {
	case f.Kind == jobtable.InFlight && lacksHeartbeat(info, f.Consumer) && time.Since(time.UnixMicro(r.UpdatedAt)) > heartbeat.Interval:
		return jobtable.Obstacle{Cause: jobtable.ByAbsence, Until: f.Until, Clause: "the worker that has it has stopped reporting"}, nil
	case f.Kind == jobtable.InFlight && r.Status == jobtable.Running:
		return jobtable.Obstacle{}, nil
	case f.Kind == jobtable.Scheduled:
		info.Unfinished++ // or readLimitsOf could conclude that no limit concerns any event
	}
	e := Event(r.Event(len(info.Partitions)))
	limits, err := g.readLimitsOf(ctx, info, []*TracedEvent{{Event: e}})
	if err != nil {
		return jobtable.Obstacle{}, err
	}
	subject := "its priority"
	isAllPaused := !slices.ContainsFunc(priorities, func(info GroupInfo) bool { return info.Paused == "" })
	if isAllPaused || len(priorities) == 1 {
		subject = "the queue"
	}
	return chooseJobObstacle(info, subject, chooseLimit(limits, &e), &e, f), nil
}

// lacksHeartbeat is false if no heartbeat says anything about the group, because its processes may be unable to save any.
func lacksHeartbeat(info *GroupInfo, process string) bool {
	isListed := slices.ContainsFunc(info.Processes, func(p ProcessInfo) bool { return p.Name == process })
	return !isListed && (len(info.Processes) > 0 || !info.HasConsumers)
}

// chooseJobObstacle mentions what passes quickly, such as a rate limit, only for a job that is due. subject names the group.
func chooseJobObstacle(info *GroupInfo, subject string, limit Limit, e *Event, f *jobtable.Fate) jobtable.Obstacle {
	limited := subject
	rate := info.Config.Rate
	if limit.Key != "" {
		limited = "its key"
		rate = info.Config.RatePerKey
	}
	byLimit := func(until time.Time, clause string) jobtable.Obstacle {
		return jobtable.Obstacle{Cause: jobtable.ByLimit, Until: until, Clause: clause}
	}
	hold := findHold(info, e)
	isDue := f.Kind == jobtable.Due
	switch {
	case info.Paused != "":
		return jobtable.Obstacle{Cause: jobtable.ByPause, Until: info.PausedUntil, Clause: subject + " is paused: " + info.Paused}
	case limit.Kind == LimitPause:
		return jobtable.Obstacle{Cause: jobtable.ByPause, Until: limit.Until, Clause: "its key is paused: " + limit.Reason}
	case !info.HasConsumers && info.InFlight == 0:
		return jobtable.Obstacle{Cause: jobtable.ByAbsence, Clause: "no worker is running"}
	case limit.Kind == LimitThrottle:
		return byLimit(limit.Until, "a handler has throttled "+limited)
	case limit.Kind == LimitRate && isDue: // the limit's Until is when the next job may start, which may be another one
		return byLimit(time.Time{}, limited+" has reached its rate limit of "+rate.String())
	case hold != nil:
		clause := "the circuit breaker lets only a few such jobs through, as they " + wording.Headline(explainHold(hold))
		return jobtable.Obstacle{Cause: jobtable.ByBreaker, Clause: clause}
	case !isDue:
		return jobtable.Obstacle{}
	case info.Config.MaxConcurrent > 0 && info.InFlight >= int64(info.Config.MaxConcurrent):
		return byLimit(time.Time{}, subject+" has reached its limit of "+wording.Count(info.Config.MaxConcurrent, "running job"))
	}
	earlier := "an earlier job with its key"
	if info.Config.Ordering == OrderingPartition {
		earlier = "an earlier job in its partition"
	}
	p := &info.Partitions[f.Partition]
	mayBeBehind, isBehind := judgeTurn(info, p, e)
	switch {
	case isBehind && f.Sequence > 0 && f.Sequence <= p.Cursor():
		return byLimit(time.Time{}, "it is behind "+earlier)
	case mayBeBehind:
		return byLimit(time.Time{}, "it is behind "+earlier+", or needs a free worker")
	}
	return jobtable.Obstacle{}
}

// runJobNow ends the wait that the fate describes, and reports whether the job was still in it.
func (g *Group) runJobNow(ctx context.Context, r *jobtable.Row, hasRow bool, f *jobtable.Fate) (bool, error) {
	if f.Kind == jobtable.Delayed {
		n, err := g.repairEvents(ctx, store.EndDelay, []offset{{f.Partition, f.Sequence}})
		return n > 0, err
	}
	e, err := g.stream.readScheduled(ctx, f.Until, f.Version)
	if err == nil {
		err = g.stream.client.store.findJobPool().RunTx(ctx, func(ctx context.Context, tx jobtable.Tx) error {
			if err := g.stream.appendEarly(ctx, tx, e); err != nil || !hasRow {
				return err
			}
			row := *r
			row.RunAt = time.Now().UnixMicro()
			isSwapped, _, err := r.Table.SwapInTx(ctx, tx, r, &row)
			if err == nil && !isSwapped { // it has been cancelled or erased
				return errWaitChanged
			}
			return err
		})
	}
	if errors.Is(err, errWaitChanged) {
		return false, nil
	}
	return err == nil, err
}

// errWaitChanged is a conflict, so that SQLite doesn't fail the other writes that share the commit.
var errWaitChanged = fmt.Errorf("%w: the job has changed", ErrConflict)

// readScheduled returns errWaitChanged if no event has the due time and the version. A page can only start after a version,
// so we start at a prefix of it, which few others share however many are due at that time.
func (s *Stream) readScheduled(ctx context.Context, at time.Time, version string) (*ScheduledEvent, error) {
	const pageSize = 4
	prefix := version[:max(len(version)-1, 0)]
	r := store.ScheduledRequest{Stream: s.name, AfterTime: at, AfterVersion: prefix, Until: at, Limit: pageSize, Bytes: scheduledPageBytes}
	for r.AfterVersion < version {
		page, err := s.client.store.Scheduled(ctx, r)
		if err != nil || len(page) == 0 {
			return nil, cmp.Or(err, errWaitChanged)
		}
		if i := slices.IndexFunc(page, func(e ScheduledEvent) bool { return e.Version == version }); i >= 0 {
			return &page[i], nil
		}
		r.AfterVersion = page[len(page)-1].Version
	}
	return nil, errWaitChanged
}

// appendEarly moves a scheduled event to the log, unless it has fallen due, or has been replaced or removed, since it was read.
func (s *Stream) appendEarly(ctx context.Context, tx jobtable.Tx, e *ScheduledEvent) error {
	bound, err := s.client.bindTx(ctx, tx.(Tx))
	if err != nil {
		return err
	}
	id, err := s.unschedule(ctx, bound, e.Key, e.Name, e.Version)
	if id == "" {
		return cmp.Or(err, errWaitChanged)
	}
	_, _, err = s.appendInto(ctx, bound, store.AppendRequest{Stream: s.name, NewIDs: jobtable.IsInserted(s.name, id)}, e.Partition, []Event{e.Event}, nil)
	return err
}
