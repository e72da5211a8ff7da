package rheo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
)

// A job's row has a copy of its event's data, so an erasure takes two more steps, each of which can be repeated:
//
//  1. Before it erases events, it empties their rows. An unfinished event that has no row gets an empty one, because a
//     handler that is about to start would otherwise write the data into a new row.
//  2. Afterwards it empties the remaining rows that match, whose events were trimmed or erased earlier.
//
// A job that is waiting for its batch has no event yet, but may get one at any moment, so those rows are emptied first,
// in all of the queue's classes.
//
// Trouble with a table doesn't keep the events from being erased, and is reported at the end.

// jobErasure is the part of an erasure that concerns one stream's jobs.
type jobErasure struct {
	stream *jobtable.Stream
	pool   jobtable.Pool
	tables []*jobtable.Table // those that have worked so far
	erased int64             // number of jobs
	err    error
}

// beginJobErasure also finds the tables that have rows of the stream although it doesn't record them.
func (s *Stream) beginJobErasure(ctx context.Context, info *StreamInfo) *jobErasure {
	e := &jobErasure{stream: describeForJobs(info), pool: s.client.store.findJobPool()}
	if e.pool == nil {
		if len(info.JobTables) > 0 {
			e.err = s.client.store.unsupported("erase jobs")
		}
		return e
	}
	if len(info.JobTables) > 0 {
		stream, err := e.pool.FindStream(ctx, s.name)
		if err != nil {
			e.err = err
			return e
		}
		e.stream = stream
	}
	for _, queue := range e.stream.Queues {
		if !e.hasTable(queue.Name) {
			e.tables = append(e.tables, jobtable.Open(e.pool, queue.Name))
		}
	}
	near, err := s.client.nearJobTables.list(ctx, e.pool)
	e.err = err
	for _, table := range near {
		if !e.hasTable(table.Name) {
			e.includeIfUsed(ctx, table)
		}
	}
	return e
}

func (e *jobErasure) hasTable(name string) bool {
	return slices.ContainsFunc(e.tables, func(t *jobtable.Table) bool { return t.Name == name })
}

// includeIfUsed ignores a table that this role can't read, because nothing says that it has jobs of ours.
func (e *jobErasure) includeIfUsed(ctx context.Context, table *jobtable.Table) {
	hasUnclaimed, err := table.HasUnclaimed(ctx, e.stream.Name)
	if hasUnclaimed {
		err = fmt.Errorf("%w: the job table %s is from an earlier version of Rheo; run rheo migrate --job-table %[2]s", ErrRefused, table.Name)
		e.err = errors.Join(e.err, err)
		return
	}
	hasRows := false
	if err == nil {
		hasRows, err = table.HasRows(ctx, e.stream)
	}
	if hasRows {
		e.tables = append(e.tables, table)
	}
	if !errors.Is(err, ErrRefused) {
		e.err = errors.Join(e.err, err)
	}
}

// jobTableCache remembers the job tables in the store's schema, because some databases take long to list them. A table
// that appears later is recorded by the program that creates it.
type jobTableCache struct {
	mu      sync.Mutex
	isKnown bool
	tables  []*jobtable.Table
}

func (c *jobTableCache) list(ctx context.Context, pool jobtable.Pool) (tables []*jobtable.Table, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isKnown {
		c.tables, err = jobtable.ListNear(ctx, pool)
		c.isKnown = err == nil
	}
	return c.tables, err
}

// onEachTable stops using a table after its first error.
func (e *jobErasure) onEachTable(ctx context.Context, do func(*jobtable.Table) error) {
	var working []*jobtable.Table
	for _, table := range e.tables {
		err := do(table)
		if err == nil {
			working = append(working, table)
		}
		if errors.Is(err, jobtable.ErrMissing) {
			err = e.explainMissing(ctx, err)
		}
		e.err = errors.Join(e.err, err)
	}
	e.tables = working
}

// explainMissing returns nil if the table was dropped, in which case its data is gone, but not if it was moved.
func (e *jobErasure) explainMissing(ctx context.Context, missing error) error {
	tables, err := jobtable.ListAll(ctx, e.pool)
	if err != nil {
		return err
	}
	for _, table := range tables {
		if e.hasTable(table.Name) {
			continue
		}
		hasRows, err := table.HasRows(ctx, e.stream)
		if hasRows {
			return fmt.Errorf("%w, but %s has jobs of this stream; rename it back, or call jobs.New once with its name in jobs.Options, "+
				"and pass that name in every process", missing, table.Name)
		}
		if err != nil && !errors.Is(err, ErrRefused) {
			return err
		}
	}
	return nil
}

// eraseJobsOf is the first step.
func (e *jobErasure) eraseJobsOf(ctx context.Context, groups []GroupInfo, events []Event) {
	e.onEachTable(ctx, func(table *jobtable.Table) error {
		for i := range groups {
			if !e.stream.HasQueue(table.Name, groups[i].Name) {
				continue
			}
			if err := e.eraseInGroup(ctx, table, &groups[i], events); err != nil {
				return err
			}
		}
		return nil
	})
}

func (e *jobErasure) eraseInGroup(ctx context.Context, table *jobtable.Table, group *GroupInfo, events []Event) error {
	filter, err := group.Config.Filter.parse()
	if err != nil {
		return err
	}
	wanted := asMatchEvents(events)
	slots, err := table.FindSlots(ctx, e.stream, group.Name, wanted)
	if err != nil {
		return err
	}
	var rows, empty []*jobtable.Row
	for i, slot := range slots {
		event := wanted[i]
		isUnfinished := event.Partition < len(group.Partitions) && event.Sequence > group.Partitions[event.Partition].Frontier
		switch {
		case slot.Row != nil:
			rows = append(rows, slot.Row)
		case isUnfinished && match.All(filter, event):
			r := table.NewRow(e.stream, group.Name, slot.ID, event, event.Timestamp)
			r.Locate(event)
			r.Erase()
			empty = append(empty, r)
		}
	}
	missed, err := jobtable.AddAll(ctx, empty)
	if err != nil {
		return err
	}
	e.erased += int64(len(empty) - len(missed))
	n, err := table.Erase(ctx, rows) // the second step gets the rows that handlers have added meanwhile
	e.erased += int64(n)
	return err
}

// eraseMatching is the second step. Without statuses, it covers all.
func (e *jobErasure) eraseMatching(ctx context.Context, filter Filter, statuses ...string) {
	search := jobtable.Search{IDs: filter.IDs, Keys: filter.Keys, Statuses: statuses}
	filter.IDs = nil
	filter.Keys = nil
	where, _ := filter.parse() // the erasure of the events has checked it
	search.Detail = jobtable.DetailFor(where)
	forEachMatch := func(table *jobtable.Table, stream *jobtable.Stream, do func([]*jobtable.Row) error) error {
		search.Sources = []jobtable.Source{{Table: table, Stream: stream}}
		for rows, err := range search.Pages(ctx) {
			var matching []*jobtable.Row
			for _, r := range rows {
				isSelected, err := r.Matches(ctx, where, e.stream.Partitions)
				if err != nil {
					return err
				}
				if isSelected && !r.IsErased {
					matching = append(matching, r)
				}
			}
			if err == nil && len(matching) > 0 {
				err = do(matching)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	e.onEachTable(ctx, func(table *jobtable.Table) error {
		err := forEachMatch(table, e.stream, func(rows []*jobtable.Row) error {
			n, err := table.Erase(ctx, rows)
			e.erased += int64(n)
			return err
		})
		if err != nil || len(statuses) > 0 {
			return err
		}
		hasUnclaimed, err := table.HasUnclaimed(ctx, e.stream.Name)
		if hasUnclaimed {
			unclaimed := &jobtable.Stream{Name: e.stream.Name}
			err = forEachMatch(table, unclaimed, func([]*jobtable.Row) error { return errUnclaimed })
		}
		if errors.Is(err, errUnclaimed) { // the table itself works, so keep using it
			e.noteUnclaimed(table)
			return nil
		}
		return err
	})
}

var errUnclaimed = errors.New("unclaimed jobs")

func (e *jobErasure) noteUnclaimed(table *jobtable.Table) {
	if !errors.Is(e.err, errUnclaimed) {
		e.err = errors.Join(e.err, fmt.Errorf("%w: %w: %s", ErrConflict, errUnclaimed, table.AdviseOnUnclaimed(e.stream)))
	}
}

// beginInClasses returns an erasure for each of a queue's priorities, unless the filter names positions, which would mean
// other events there.
func (e *erasure) beginInClasses(ctx context.Context, info *StreamInfo, filter Filter) (classes []*erasure, err error) {
	if slices.ContainsFunc(filter.Where, func(c Condition) bool { return c.Field == "partition" || c.Field == "sequence" }) {
		return nil, nil
	}
	infos, err := e.stream.client.readClasses(ctx, info)
	for i := range infos {
		s := e.stream.client.Stream(infos[i].Name)
		classes = append(classes, &erasure{stream: s, streamID: infos[i].ID, jobs: s.beginJobErasure(ctx, &infos[i])})
	}
	e.classes = append(e.classes, classes...)
	return classes, err
}

// readClasses describes the streams of a queue's priorities.
func (c *Client) readClasses(ctx context.Context, queue *StreamInfo) ([]StreamInfo, error) {
	if len(queue.JobTables) == 0 {
		return nil, nil
	}
	infos, err := c.readStreams(ctx, jobtable.NameClass(queue.Name, jobtable.High), jobtable.NameClass(queue.Name, jobtable.Low))
	return slices.DeleteFunc(infos, func(info StreamInfo) bool { return describeForJobs(&info).ClassOf() != queue.Name }), err
}

func (e *erasure) countJobs() (erased int64) {
	if e.jobs != nil {
		erased = e.jobs.erased
	}
	for _, class := range e.classes {
		erased += class.countJobs()
	}
	return erased
}

// deleteWithJobs removes the jobs' data before the stream, because afterwards nothing would say where that data is.
func (s *Stream) deleteWithJobs(ctx context.Context) error {
	if s.client.store.findJobPool() == nil {
		return s.client.store.DeleteStream(ctx, s.name)
	}
	info, err := s.readInfo(ctx, s.client.store)
	if errors.Is(err, ErrNotFound) || errors.Is(err, ErrRefused) { // such as a stream whose deletion was interrupted
		return s.client.store.DeleteStream(ctx, s.name)
	}
	if err != nil {
		return err
	}
	classes, err := s.client.readClasses(ctx, &info)
	if err != nil {
		return err
	}
	if len(classes) > 0 { // the queue's erasures could no longer reach them
		return fmt.Errorf("%w: the queue has more jobs in the stream %q, which holds one of its priorities; delete that first", ErrConflict, classes[0].Name)
	}
	jobs := s.beginJobErasure(ctx, &info)
	jobs.onEachTable(ctx, func(table *jobtable.Table) error { return table.Clear(ctx, jobs.stream) })
	if jobs.err != nil && ctx.Err() == nil {
		e := &erasure{stream: s, jobs: jobs}
		if err := e.eraseEvents(ctx, Filter{Where: []Condition{{Field: "partition", Op: ">=", Value: 0}}}); err != nil {
			return errors.Join(jobs.err, err)
		}
		return fmt.Errorf("the events are erased, but the stream stays until its jobs can be removed too: %w", jobs.err)
	}
	if err := s.client.store.DeleteStream(ctx, s.name); err != nil {
		return err
	}
	jobs.onEachTable(ctx, func(table *jobtable.Table) error {
		if err := table.RemoveAll(ctx, jobs.stream); err != nil {
			return err
		}
		hasUnclaimed, err := table.HasUnclaimed(ctx, s.name)
		if hasUnclaimed {
			s.client.logger.WarnContext(ctx, "the job table keeps older jobs of a stream with this name, which may be another store's",
				"stream", s.name, "table", table.Name)
		}
		return err
	})
	if jobs.err != nil {
		return fmt.Errorf("the stream is deleted, but rows with the stream_id %q may be left in its job table: %w", info.ID, jobs.err)
	}
	return nil
}
