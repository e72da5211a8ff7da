package rheocopy

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
)

// A group's position can't keep a cancelled job from running if its event is still scheduled, or is replayed later. Only a
// row can, so a target that keeps jobs gets a row for each cancelled job whose event it has. Any other target has to do
// without the scheduled event, which is possible only if no other group needs that event.

// isLeftOut reports whether the target does without one of the source's scheduled events. Where it can, the copy leaves
// out the event of an inserted job even if the target keeps jobs, so that the cancellation holds for any consumer. Other
// events need a row, because the program may schedule them again, as it does with the next occurrence of a periodic job.
func (c *copier) isLeftOut(s *state, e *rheo.ScheduledEvent) bool {
	cancelledIn := s.jobs.scheduled[nameOf(e)]
	needsEvent := func(g rheo.GroupInfo) bool { return !slices.Contains(cancelledIn, g.Name) && mayReceive(&g, e.Type) }
	if len(cancelledIn) == 0 || slices.ContainsFunc(s.groups, needsEvent) {
		return false
	}
	return jobtable.IsInserted(c.from.name, e.ID) || c.to.findJobPool() == nil
}

// mayReceive looks only at the filter's types, because a scheduled event has no position or timestamp yet.
func mayReceive(g *rheo.GroupInfo, eventType string) bool {
	filter := rheo.Filter{Types: g.Config.Filter.Types}
	isSelected, err := filter.Matcher()
	return err != nil || isSelected(&rheo.Event{Type: eventType})
}

// jobCopier gives the target the rows of the source's cancelled jobs.
type jobCopier struct {
	*copier
	state  *state
	tables []jobTable // the target's; empty until it needs any
}

// defaultJobGroup is the group that jobs.Open creates for a stream that records none.
const defaultJobGroup = "workers"

func (c *copier) copyJobs(ctx context.Context, s *state, marks []step) error {
	if len(s.jobs.tables) == 0 {
		return nil
	}
	j := &jobCopier{copier: c, state: s}
	if err := j.removeEarlierRows(ctx); err != nil {
		return err
	}
	for _, from := range s.jobs.tables {
		if err := j.addScheduled(ctx, from.group); err != nil {
			return err
		}
		if c.to.findJobPool() == nil {
			continue
		}
		if err := j.addLogged(ctx, &from, marks); err != nil {
			return err
		}
		if from.group != defaultJobGroup { // a second group would run all jobs again
			if _, err := j.findTable(ctx, from.group); err != nil {
				return err
			}
		}
	}
	return nil
}

// removeEarlierRows undoes the work of an earlier copy, whose jobs may since have been retried or erased in the source.
func (j *jobCopier) removeEarlierRows(ctx context.Context) (err error) {
	j.tables, err = j.to.openJobTables(ctx, &j.target)
	if err != nil {
		return err
	}
	for _, t := range j.tables {
		for rows, err := range t.search(jobtable.Cancelled).Pages(ctx) {
			if err != nil {
				return err
			}
			ids := make([]string, len(rows))
			for i, r := range rows {
				ids[i] = r.ID
			}
			remove := func(ctx context.Context, tx jobtable.Tx) error { return t.Table.Remove(ctx, tx, ids) }
			if err := j.to.findJobPool().RunTx(ctx, remove); err != nil {
				return err
			}
		}
	}
	return nil
}

func (j *jobCopier) addScheduled(ctx context.Context, group string) error {
	if len(j.state.jobs.scheduled) == 0 {
		return nil
	}
	return j.from.readScheduled(ctx, rheo.Filter{}, func(page []rheo.ScheduledEvent) error {
		page = slices.DeleteFunc(page, func(e rheo.ScheduledEvent) bool {
			return !slices.Contains(j.state.jobs.scheduled[nameOf(&e)], group) || j.isLeftOut(j.state, &e)
		})
		if len(page) > 0 && j.to.findJobPool() == nil {
			return newCannotSkipError(page[0].ID, "another group needs the event, and the new store cannot keep jobs")
		}
		for i := range page {
			page[i].Timestamp = page[i].At
		}
		return j.addRows(ctx, group, listScheduledEvents(page))
	})
}

func newCannotSkipError(eventID, reason string) error {
	return fmt.Errorf("%w: the job of the scheduled event %q is cancelled, but would run in the new stream, because %s; "+
		"let your service run until the event is due, or remove the event with rheo scheduled cancel, and then copy again", rheo.ErrUnsupported, eventID, reason)
}

// addLogged adds the rows of the cancelled jobs whose events are in the log, whether or not a worker has skipped them.
func (j *jobCopier) addLogged(ctx context.Context, from *jobTable, marks []step) error {
	positions := j.state.jobs.cancelled[from.group]
	for rows, err := range from.search(jobtable.Cancelled).Pages(ctx) {
		if err != nil {
			return err
		}
		for _, r := range rows {
			if r.Group == from.group && r.Sequence > 0 {
				positions.add(position{r.Partition, r.Sequence})
			}
		}
	}
	return j.from.readPositions(ctx, positions, func(events []rheo.Event) error {
		found, err := j.searchCopies(ctx, marks, events)
		if err != nil {
			return err
		}
		var copies []rheo.Event
		for _, e := range events {
			if at, ok := found[e.Sequence]; ok { // the target's retention may have removed a finished event
				e.Partition = at.partition
				e.Sequence = at.sequence
				copies = append(copies, e)
			}
		}
		return j.addRows(ctx, from.group, copies)
	})
}

// addRows gives each of the target's events a cancelled row. It takes several rounds if events share an ID.
func (j *jobCopier) addRows(ctx context.Context, group string, events []rheo.Event) error {
	if len(events) == 0 {
		return nil
	}
	t, err := j.findTable(ctx, group)
	if err != nil {
		return err
	}
	for {
		rows, err := t.newCancelledRows(ctx, events)
		if err != nil {
			return err
		}
		missed, err := jobtable.AddAll(ctx, rows)
		if err != nil || len(missed) == 0 {
			return err
		}
		if len(missed) == len(rows) {
			return errInUse
		}
	}
}

// newCancelledRows leaves out the events that already have a row.
func (t *jobTable) newCancelledRows(ctx context.Context, events []rheo.Event) (rows []*jobtable.Row, err error) {
	slots, err := t.findSlots(ctx, events)
	for i, slot := range slots {
		e := (*match.Event)(&events[i])
		if slot.Row != nil || slot.IsDuplicate {
			continue
		}
		if slot.ID == "" {
			return nil, newCannotSkipError(e.ID, "another job in the table "+t.Table.Name+" has its ID")
		}
		r := t.Table.NewRow(t.Stream, t.group, slot.ID, e, e.Timestamp)
		r.Cancel()
		if e.Sequence > 0 { // the group will start with this event finished
			r.Locate(e)
			r.Skip("")
		}
		rows = append(rows, r)
	}
	return rows, err
}

// findTable returns the target's table for a group, and sets up the queue if no program has opened it yet.
func (j *jobCopier) findTable(ctx context.Context, group string) (*jobTable, error) {
	isOfGroup := func(t jobTable) bool { return t.group == group }
	if !slices.ContainsFunc(j.tables, isOfGroup) {
		if err := j.setUpQueue(ctx); err != nil {
			return nil, fmt.Errorf("cannot set up the target's job table: %w; open the queue in the target with your program, and copy again", err)
		}
	}
	return &j.tables[slices.IndexFunc(j.tables, isOfGroup)], nil
}

// setUpQueue gives each group that lacks a table in the target one with the same name as in the source.
func (j *jobCopier) setUpQueue(ctx context.Context) error {
	pool := j.to.findJobPool()
	for _, from := range slices.Backward(j.state.jobs.tables) { // a group's latest table first
		if slices.ContainsFunc(j.tables, func(t jobTable) bool { return t.group == from.group }) {
			continue
		}
		table, err := jobtable.OpenNamed(pool, from.Table.Name)
		if err != nil {
			return err
		}
		table, err = table.Locate(ctx, pool)
		if err != nil {
			return err
		}
		table, err = table.Ensure(ctx)
		if err != nil {
			return err
		}
		queue := jobtable.Queue{Name: table.Name, Group: from.group, ClassOf: chooseClassOf(from.Stream, j.to.name)}
		if err := pool.RecordQueue(ctx, j.to.name, queue); err != nil {
			return err
		}
		stream, err := pool.FindStream(ctx, j.to.name)
		if err != nil {
			return err
		}
		j.tables = append(j.tables, jobTable{Source: jobtable.Source{Table: table, Stream: stream}, group: from.group})
	}
	return nil
}

// chooseClassOf returns the queue of which the target holds a priority, such as "post" if "mail:high" is copied to
// "post:high". It returns "" if the target is a queue of its own.
func chooseClassOf(source *jobtable.Stream, target string) string {
	for _, priority := range []string{jobtable.High, jobtable.Low} {
		queue, isClass := strings.CutSuffix(target, jobtable.NameClass("", priority))
		if isClass && source.ClassOf() != "" {
			return queue
		}
	}
	return ""
}
