package jobs

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/rheohook"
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
)

// keepReconciling returns when ctx is cancelled. No error ends the consumer.
func (c *companion) keepReconciling(ctx context.Context) {
	var known letterSummary
	var sweeps []*jobtable.Sweep
	for _, status := range []string{jobtable.Waiting, jobtable.Running, jobtable.Queued, jobtable.Retrying, jobtable.Cancelled} {
		sweeps = append(sweeps, &jobtable.Sweep{Status: status})
	}
	const message = "cannot compare the jobs with their events; trying again"
	var tasks sync.WaitGroup
	tasks.Go(func() { c.repeat(ctx, letterInterval, message, func() error { return c.checkLetters(ctx, &known) }) })
	c.repeat(ctx, sweepInterval, message, func() error { return c.advanceSweeps(ctx, sweepInterval, sweeps) })
	tasks.Wait()
}

// repeat is like repeatAfterWait, but takes the first step at once and logs the errors.
func (c *companion) repeat(ctx context.Context, interval time.Duration, warning string, step func() error) {
	stepOrWarn := func(ctx context.Context) {
		if err := step(); err != nil {
			c.warn(ctx, warning, err)
		}
	}
	if ctx.Err() == nil {
		stepOrWarn(ctx)
	}
	repeatAfterWait(ctx, interval, stepOrWarn)
}

// AfterDrain checks the oldest jobs that are due but unfinished, because a drain is often over before keepReconciling has
// done anything. A running job may belong to another process that has committed and has yet to save the result, so only
// a dead letter ends it.
func (c *companion) AfterDrain(ctx context.Context) {
	err := c.checkLetters(ctx, new(letterSummary))
	err = errors.Join(err, c.advanceSweeps(ctx, 0, []*jobtable.Sweep{{Status: jobtable.Queued}, {Status: jobtable.Retrying}}))
	if err != nil {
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

// letterSummary changes when a group gets a dead letter.
type letterSummary struct{ count, lastFailedAt int64 }

func (c *companion) checkLetters(ctx context.Context, known *letterSummary) error {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	stream, err := c.findStream(ctx)
	if err != nil {
		return err
	}
	var summary letterSummary
	summary.count, summary.lastFailedAt, err = rheohook.Jobs.SummarizeLetters(c.group, ctx)
	if err != nil {
		return err
	}
	events := c.unended.list()
	if summary == *known || summary.count == 0 {
		return nil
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
	if err := rheohook.Jobs.FailDead(c.group, ctx, rows); err != nil {
		return err
	}
	*known = summary
	return nil
}

// advanceSweeps reconciles the jobs that are due but haven't changed for quietTime. Each sweep stops once it has checked a
// page that is healthy, so that a backlog costs next to nothing.
func (c *companion) advanceSweeps(ctx context.Context, quietTime time.Duration, sweeps []*jobtable.Sweep) (err error) {
	for len(sweeps) > 0 && err == nil {
		sweeps, err = c.sweepPages(ctx, time.Now().Add(-quietTime), sweeps)
	}
	return err
}

// sweepPages returns the sweeps that should continue.
func (c *companion) sweepPages(ctx context.Context, quietSince time.Time, sweeps []*jobtable.Sweep) (next []*jobtable.Sweep, err error) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	stream, err := c.findStream(ctx)
	if err != nil {
		return nil, err
	}
	for _, s := range sweeps {
		if s.Status != jobtable.Waiting {
			s.DueBefore = quietSince
		}
	}
	pages, err := c.table.AdvanceSweeps(ctx, stream.ID, sweepPage, sweeps...)
	if err != nil {
		return nil, err
	}
	for _, r := range pages[jobtable.Waiting] {
		c.batches.note(r.ID)
	}
	for _, s := range sweeps {
		concluded, concludeErr := c.concludeQuiet(ctx, pages[s.Status], quietSince)
		err = errors.Join(err, concludeErr)
		if concluded > 0 && !s.IsAtStart() {
			next = append(next, s)
		}
	}
	return next, err
}

func (c *companion) concludeQuiet(ctx context.Context, rows []*jobtable.Row, quietSince time.Time) (concluded int, err error) {
	rows = slices.DeleteFunc(rows, func(r *jobtable.Row) bool {
		return r.Group != c.group.Name() || r.UpdatedAt >= quietSince.UnixMicro() || r.Status == jobtable.Waiting
	})
	if len(rows) == 0 {
		return 0, nil
	}
	fates, err := rheohook.Jobs.FindFates(c.group, ctx, rows)
	if err != nil {
		return 0, err
	}
	return jobtable.ConcludeAll(ctx, rows, fates)
}
