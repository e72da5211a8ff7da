package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/store"
)

// An event can end without its handler knowing: it keeps crashing the process, or an operator gives it up in flight or
// seeks past it. Its job would stay unfinished and keep its key, so the table's consumer reconciles such rows with the
// state of their events.
//
// When the group has new dead letters, they nearly always belong to running jobs or to deliveries that have just ended
// in this process, so it checks those. A slow sweep finds the rest. Neither reads old dead letters or finished jobs.

const (
	letterInterval = 2500 * time.Millisecond
	sweepInterval  = 10 * time.Second
	sweepPage      = 50

	cannotCheckLetters = "cannot compare the jobs with the dead letters; trying again"
	cannotSweep        = "cannot compare the jobs with their events; trying again"
)

// AfterDrain checks the oldest jobs that are due but unfinished, because a drain is often over before the loops have
// done anything. A running job may belong to another process that has committed and has yet to save the result, so only
// a dead letter ends it.
func (c *companion) AfterDrain(ctx context.Context) {
	err := c.failDead(ctx, c.unended.list())
	_, sweepErr := c.advanceSweeps(ctx, 0, newSweeps(jobtable.Queued, jobtable.Retrying))
	if err = errors.Join(err, sweepErr); err != nil {
		c.warn(ctx, "cannot compare the jobs with their events; the next run tries again", err)
	}
}

// unendedEvents remembers the deliveries that have recently ended without an acknowledgement. Each is listed twice,
// because its dead letter may be stored only after the first check.
type unendedEvents struct {
	mu               sync.Mutex
	latest, previous []*match.Event
}

func (u *unendedEvents) add(e *rheo.Event) {
	const maxEvents = 1000 // the sweep gets the rest
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.latest) < maxEvents {
		u.latest = append(u.latest, &match.Event{ID: e.ID, Key: e.Key, Partition: e.Partition, Sequence: e.Sequence})
	}
}

func (u *unendedEvents) list() []*match.Event {
	u.mu.Lock()
	defer u.mu.Unlock()
	events := slices.Concat(u.previous, u.latest)
	u.previous = u.latest
	u.latest = nil
	return events
}

func (u *unendedEvents) isEmpty() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.previous)+len(u.latest) == 0
}

// letterSummary changes when a group gets a dead letter.
type letterSummary struct{ count, lastFailedAt int64 }

// letterRounds rests for a round after it has found no running job. Beside a long snapshot, each search reads the index
// entries of all jobs that have run since then.
type letterRounds struct{ isResting bool }

func (r *letterRounds) findRunning(ctx context.Context, members []*companion) (running map[string]time.Time, err error) {
	if r.isResting {
		r.isResting = false
		return running, nil
	}
	running, err = survey(ctx, members, jobtable.SurveyRunning)
	r.isResting = err == nil && len(running) == 0
	return running, err
}

func (r *letterRounds) findNewLetters(ctx context.Context, members []*companion) error {
	running, err := r.findRunning(ctx, members)
	if err != nil {
		return err
	}
	groups, err := readGroups(ctx, filter(members, func(c *companion) bool {
		_, hasRunning := running[c.findStreamID()]
		return hasRunning || !c.unended.isEmpty()
	}))
	for c, info := range groups {
		summary := letterSummary{info.DeadLetters, info.LastFailedAt.UnixMicro()}
		c.dispatch(cannotCheckLetters, func(ctx context.Context) error {
			events := c.unended.list()
			if summary == c.letters || summary.count == 0 {
				return nil
			}
			err := c.failDead(ctx, events)
			if err == nil {
				c.letters = summary
			}
			return err
		})
	}
	return err
}

// readGroups takes one call for any number of classes, and leaves out those whose groups are gone.
func readGroups(ctx context.Context, companions []*companion) (map[*companion]*rheo.GroupInfo, error) {
	groups := make(map[*companion]*rheo.GroupInfo)
	if len(companions) == 0 {
		return groups, nil
	}
	infos, err := companions[0].stream.Client().Groups(store.AllowPending(ctx), nameStreams(companions)...)
	for _, c := range companions {
		for i := range infos {
			if infos[i].Stream == c.stream.Name() && infos[i].Name == c.group.Name() {
				groups[c] = &infos[i]
			}
		}
	}
	return groups, err
}

// failDead marks the running jobs, and those of the events, as failed if they have dead letters.
func (c *companion) failDead(ctx context.Context, events []*match.Event) error {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	stream, err := c.findStream(ctx)
	if err != nil {
		return err
	}
	rows, err := c.table.FindRows(ctx, stream, c.group.Name(), events)
	if err != nil {
		return err
	}
	search := jobtable.Search{Sources: []jobtable.Source{{Table: c.table, Stream: stream}}, Statuses: []string{jobtable.Running}}
	for running, err := range search.Pages(ctx) {
		if err != nil {
			return err
		}
		rows = append(rows, running...)
	}
	rows = slices.DeleteFunc(rows, func(r *jobtable.Row) bool { return r.IsFinished() || r.Group != c.group.Name() })
	if len(rows) == 0 {
		return nil
	}
	fates, err := rheohook.Jobs.FindFates(c.group, store.AllowPending(ctx), rows)
	if err != nil {
		return err
	}
	for i := range fates {
		if fates[i].Kind != jobtable.Dead {
			fates[i].Kind = jobtable.Unknown
		}
	}
	_, err = jobtable.ConcludeAll(ctx, rows, fates)
	return err
}

var sweptStatuses = []string{jobtable.Running, jobtable.Queued, jobtable.Retrying, jobtable.Cancelled}

func newSweeps(statuses ...string) (sweeps []*jobtable.Sweep) {
	for _, status := range statuses {
		sweeps = append(sweeps, &jobtable.Sweep{Status: status})
	}
	return sweeps
}

func findOverdue(ctx context.Context, members []*companion) error {
	earliest, err := survey(ctx, members, jobtable.SurveyDue)
	var overdue []*companion
	for _, c := range members {
		dueAt, hasJobs := earliest[c.findStreamID()]
		switch {
		case hasJobs && time.Since(dueAt) > sweepInterval:
			overdue = append(overdue, c)
		case c.consumed.Load() == nil: // the stream may have been replaced, or have yet to record the queue
			c.dispatch(cannotSweep, func(ctx context.Context) error {
				_, err := c.findStream(ctx)
				return err
			})
		}
	}
	states, readErr := readStates(ctx, overdue)
	for _, c := range overdue {
		c.dispatch(cannotSweep, func(ctx context.Context) error {
			if states[c] != "" && states[c] == c.sweptState {
				return nil
			}
			if states[c] != "" { // one page has all its jobs, so don't leave out those before a cursor
				c.sweeps = newSweeps(sweptStatuses...)
			}
			c.sweptState = ""
			concluded, err := c.advanceSweeps(ctx, sweepInterval, c.sweeps)
			if concluded == 0 && err == nil {
				c.sweptState = states[c]
			}
			return err
		})
	}
	return errors.Join(err, readErr)
}

// readStates returns a text for each class that changes whenever a sweep could come to another result, so that a job that
// only waits for its retry isn't checked again and again. The text is empty if a class has running jobs or many others.
func readStates(ctx context.Context, overdue []*companion) (map[*companion]string, error) {
	overdue = filter(overdue, func(c *companion) bool { return c.consumer.Health().InFlight == 0 })
	groups, err := readGroups(ctx, overdue)
	if err != nil || len(groups) == 0 {
		return nil, err
	}
	quietSince := time.Now().Add(-sweepInterval)
	var sweeps []*jobtable.Sweep
	for _, c := range overdue {
		for _, status := range sweptStatuses {
			sweeps = append(sweeps, &jobtable.Sweep{StreamID: c.findStreamID(), Status: status, DueBefore: quietSince})
		}
	}
	pages, err := overdue[0].table.AdvanceSweeps(ctx, sweepPage, sweeps)
	if err != nil {
		return nil, err
	}
	states := make(map[*companion]string)
	for i, c := range overdue {
		rows := slices.Concat(pages[i*len(sweptStatuses):][:len(sweptStatuses)]...)
		isBusy := func(r *jobtable.Row) bool {
			return r.Status == jobtable.Running || r.UpdatedAt >= quietSince.UnixMicro()
		}
		if g := groups[c]; g != nil && len(rows) < sweepPage && !slices.ContainsFunc(rows, isBusy) {
			states[c] = fmt.Sprintln(g.ID, g.Unfinished, g.Retrying, g.DeadLetters, g.LastFailedAt, g.OldestUnfinished)
			for _, r := range rows {
				states[c] += fmt.Sprintln(r.ID, r.UpdatedAt)
			}
		}
	}
	return states, nil
}

// advanceSweeps reconciles the jobs that are due but haven't changed for quietTime. Each sweep stops once it has checked a
// page that is healthy, so that a backlog costs next to nothing.
func (c *companion) advanceSweeps(ctx context.Context, quietTime time.Duration, sweeps []*jobtable.Sweep) (total int, err error) {
	for len(sweeps) > 0 && err == nil {
		var concluded int
		concluded, sweeps, err = c.sweepPages(ctx, time.Now().Add(-quietTime), sweeps)
		total += concluded
	}
	return total, err
}

// sweepPages returns the number of jobs that were out of date, and the sweeps that should continue.
func (c *companion) sweepPages(ctx context.Context, quietSince time.Time, sweeps []*jobtable.Sweep) (total int, next []*jobtable.Sweep, err error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	stream, err := c.findStream(ctx)
	if err != nil {
		return 0, nil, err
	}
	for _, s := range sweeps {
		s.StreamID = stream.ID
		s.DueBefore = quietSince
	}
	pages, err := c.table.AdvanceSweeps(ctx, sweepPage, sweeps)
	if err != nil {
		return 0, nil, err
	}
	for i, s := range sweeps {
		concluded, concludeErr := c.concludeQuiet(ctx, pages[i], quietSince)
		err = errors.Join(err, concludeErr)
		total += concluded
		if concluded > 0 && !s.IsAtStart() {
			next = append(next, s)
		}
	}
	return total, next, err
}

func (c *companion) concludeQuiet(ctx context.Context, rows []*jobtable.Row, quietSince time.Time) (concluded int, err error) {
	rows = slices.DeleteFunc(rows, func(r *jobtable.Row) bool { return r.Group != c.group.Name() || r.UpdatedAt >= quietSince.UnixMicro() })
	if len(rows) == 0 {
		return 0, nil
	}
	fates, err := rheohook.Jobs.FindFates(c.group, ctx, rows)
	if err != nil {
		return 0, err
	}
	return jobtable.ConcludeAll(ctx, rows, fates)
}
