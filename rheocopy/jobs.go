package rheocopy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/wrapped"
	"github.com/rheo-go/rheo/store"
)

// Cancelling a job changes only its row, and a worker skips the event when it is delivered. Copying the group as it is
// would therefore run the job. The same goes for a job whose success was saved just before its process died.
//
// This file finds such ended jobs in the source. Only the final copy does so, because a job can be cancelled or retried
// for as long as the service runs. Their events are copied like any others, since other groups may need them, but
// groups.go treats them as finished in the job's group, and jobs_cancelled.go deals with the scheduled ones.

// jobTable has the jobs of one group.
type jobTable struct {
	jobtable.Source
	group string
}

// findJobPool returns nil if the store can't keep jobs.
func (s *side) findJobPool() jobtable.Pool {
	keeper, ok := wrapped.As[jobtable.Keeper](s.store)
	if !ok {
		return nil
	}
	return keeper.JobPool()
}

// openJobTables leaves out a table that has been dropped, because it no longer keeps any job from running.
func (s *side) openJobTables(ctx context.Context, info *rheo.StreamInfo) (tables []jobTable, err error) {
	if len(info.JobTables) == 0 {
		return nil, nil
	}
	pool := s.findJobPool()
	if pool == nil {
		return nil, fmt.Errorf("%w: the store %T cannot read jobs; if it wraps another store, give it an Unwrap() rheo.Store method",
			rheo.ErrUnsupported, s.store)
	}
	stream, err := pool.FindStream(ctx, info.Name)
	if err != nil {
		return nil, err
	}
	for _, queue := range stream.Queues {
		t := jobTable{Source: jobtable.Source{Table: jobtable.Open(pool, queue.Name), Stream: stream}, group: queue.Group}
		_, err := t.search(jobtable.Waiting).Count(ctx, 1)
		if errors.Is(err, jobtable.ErrMissing) {
			continue
		}
		if err != nil {
			return nil, err
		}
		tables = append(tables, t)
	}
	return tables, nil
}

// search also finds the jobs of the stream's other groups, if they share the table.
func (t *jobTable) search(status string) *jobtable.Search {
	return &jobtable.Search{Sources: []jobtable.Source{t.Source}, Statuses: []string{status}}
}

func (t *jobTable) findSlots(ctx context.Context, events []rheo.Event) ([]jobtable.Slot, error) {
	converted := make([]*match.Event, len(events))
	for i := range events {
		converted[i] = (*match.Event)(&events[i])
	}
	return t.Table.FindSlots(ctx, t.Stream, t.group, converted)
}

// isCancelled includes a job that was still running when it was cancelled, because no worker will start it again.
func isCancelled(r *jobtable.Row) bool {
	return r != nil && (r.Status == jobtable.Cancelled || r.IsCancelRequested)
}

func hasEnded(slot *jobtable.Slot) bool {
	if slot.Row == nil {
		return slot.IsDuplicate
	}
	return isCancelled(slot.Row) || slot.Row.Status == jobtable.Succeeded
}

// endedJobs has the events that a stream could still deliver, although their jobs won't run.
type endedJobs struct {
	tables []jobTable
	// logged has the unfinished events and dead letters of ended jobs, and cancelled those of cancelled jobs, by group.
	logged    map[string]map[position]bool
	cancelled map[string]positionSet
	// scheduled has the groups in which each scheduled event's job is cancelled.
	scheduled map[scheduledName][]string
	digest    digest
}

type scheduledName struct{ key, name string }

func nameOf(e *rheo.ScheduledEvent) scheduledName { return scheduledName{e.Key, e.Name} }

func (s *side) readEndedJobs(ctx context.Context, info *rheo.StreamInfo, groups []rheo.GroupInfo) (*endedJobs, error) {
	tables, err := s.openJobTables(ctx, info)
	if err != nil {
		return nil, err
	}
	ended := &endedJobs{
		tables: tables, logged: make(map[string]map[position]bool), cancelled: make(map[string]positionSet),
		scheduled: make(map[scheduledName][]string),
	}
	for _, t := range tables {
		ended.logged[t.group] = make(map[position]bool)
		ended.cancelled[t.group] = make(positionSet)
	}
	for _, t := range tables {
		err := s.readScheduled(ctx, rheo.Filter{}, func(page []rheo.ScheduledEvent) error { return ended.addScheduled(ctx, &t, page) })
		i := slices.IndexFunc(groups, func(g rheo.GroupInfo) bool { return g.Name == t.group })
		if err == nil && i >= 0 {
			err = s.readDeliverable(ctx, &groups[i], func(page []rheo.Event) error { return ended.addLogged(ctx, &t, page) })
		}
		if err != nil {
			return nil, err
		}
	}
	return ended, nil
}

// readDeliverable passes a group's unfinished events and dead letters to use.
func (s *side) readDeliverable(ctx context.Context, g *rheo.GroupInfo, use func([]rheo.Event) error) error {
	if err := s.readUnfinished(ctx, g, use); err != nil {
		return err
	}
	return s.readDeadLetters(ctx, g.Name, func(letters []rheo.DeadLetter) error { return use(listLetterEvents(letters)) })
}

func (j *endedJobs) addLogged(ctx context.Context, t *jobTable, events []rheo.Event) error {
	slots, err := t.findSlots(ctx, events)
	for i := range slots {
		at := positionOf(&events[i])
		if hasEnded(&slots[i]) {
			j.logged[t.group][at] = true
			j.digest.add(t.group, fmt.Sprint(at))
		}
		if isCancelled(slots[i].Row) {
			j.cancelled[t.group].add(at)
		}
	}
	return err
}

func (j *endedJobs) addScheduled(ctx context.Context, t *jobTable, page []rheo.ScheduledEvent) error {
	slots, err := t.findSlots(ctx, listScheduledEvents(page))
	for i := range slots {
		name := nameOf(&page[i])
		if isCancelled(slots[i].Row) && !slices.Contains(j.scheduled[name], t.group) {
			j.scheduled[name] = append(j.scheduled[name], t.group)
			j.digest.add(t.group, name.key, name.name)
		}
	}
	return err
}

func listScheduledEvents(page []rheo.ScheduledEvent) []rheo.Event {
	events := make([]rheo.Event, len(page))
	for i := range page {
		events[i] = page[i].Event
	}
	return events
}

func (j *endedJobs) dropEvents(group string, events []rheo.Event) []rheo.Event {
	return slices.DeleteFunc(events, func(e rheo.Event) bool { return j.logged[group][positionOf(&e)] })
}

func (j *endedJobs) dropPending(group string, pending []store.PendingEvent) []store.PendingEvent {
	return slices.DeleteFunc(pending, func(e store.PendingEvent) bool { return j.logged[group][position{e.Partition, e.Sequence}] })
}

func (j *endedJobs) dropLetters(group string, letters []rheo.DeadLetter) []rheo.DeadLetter {
	return slices.DeleteFunc(letters, func(d rheo.DeadLetter) bool { return j.logged[group][positionOf(&d.Event)] })
}

// extendCursors returns a copy of a group's cursors that has been moved past the group's ended jobs.
func (j *endedJobs) extendCursors(group string, cursors []int64) []int64 {
	extended := slices.Clone(cursors)
	for at := range j.logged[group] {
		extended[at.partition] = max(extended[at.partition], at.sequence)
	}
	return extended
}
