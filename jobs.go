package rheo

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"slices"

	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/store"
)

// A stream records the tables in which package jobs keeps its jobs, so every process knows of them, even one that
// doesn't import that package. This file keeps their rows in step with what an operator does to the events.
// jobs_erase.go removes their data, and jobs_events.go tells package jobs what has become of a job's event.

// JobTable is a SQL table in which package jobs keeps the jobs of one group.
type JobTable struct {
	// Name is the table's name. It includes a schema only if the table isn't in the store's own.
	Name string `json:"name"`
	// Group is the group that runs the jobs.
	Group string `json:"group"`
	// ClassOf is set if the stream holds one priority class of a queue, and names the queue's own stream.
	ClassOf string `json:"class_of,omitempty"`
}

// groupJobs is the rows of one group.
type groupJobs struct {
	group  *Group
	stream *jobtable.Stream
	tables []*jobtable.Table // empty if the group has no jobs
}

func (g *Group) openJobs(ctx context.Context, stream *jobtable.Stream) *groupJobs {
	jobs := &groupJobs{group: g, stream: stream}
	pool := g.stream.client.store.findJobPool()
	if pool != nil {
		queues := slices.DeleteFunc(slices.Clone(stream.Queues), func(q jobtable.Queue) bool { return q.Group != g.name })
		jobs.tables = jobtable.OpenQueues(ctx, pool, queues)
	}
	return jobs
}

// describeForJobs returns a stream that is enough to find and change rows. Adding one takes [jobtable.Conn.FindStream].
func describeForJobs(info *StreamInfo) *jobtable.Stream {
	stream := &jobtable.Stream{Name: info.Name, ID: info.ID, Partitions: info.Config.Partitions, MaxAge: info.Config.MaxAge, First: info.First}
	for _, table := range info.JobTables {
		stream.Queues = append(stream.Queues, jobtable.Queue(table))
	}
	return stream
}

func asMatchEvents(events []Event) []*match.Event {
	converted := make([]*match.Event, len(events))
	for i := range events {
		converted[i] = (*match.Event)(&events[i])
	}
	return converted
}

// addStatuses sets the Job of each event's state. A role that may not read the table still gets the events' states.
func (j *groupJobs) addStatuses(ctx context.Context, events []*TracedEvent, states []EventState) error {
	wanted := make([]*match.Event, len(events))
	for i, e := range events {
		wanted[i] = (*match.Event)(&e.Event)
	}
	for _, table := range j.tables {
		slots, err := table.FindSlots(ctx, j.stream, j.group.name, wanted)
		if errors.Is(err, ErrRefused) {
			for i := range states {
				states[i].Why = cmp.Or(states[i].Why, "the job table "+table.Name+" cannot be read")
			}
			continue
		}
		if err != nil {
			return err
		}
		for i, slot := range slots {
			if slot.Row != nil {
				states[i].Job = slot.Row.Status
				states[i].JobID = slot.ID
			}
		}
	}
	return nil
}

// findRows returns the rows of the events for which keep is true.
func (j *groupJobs) findRows(ctx context.Context, events iter.Seq2[Event, error], keep func(*jobtable.Row) bool) (kept []*jobtable.Row, err error) {
	for page, err := range chunkEvents(events, jobtable.ListSize) {
		if err != nil {
			return nil, err
		}
		for _, table := range j.tables {
			rows, err := table.FindRows(ctx, j.stream, j.group.name, asMatchEvents(page))
			if err != nil {
				return nil, err
			}
			kept = append(kept, slices.DeleteFunc(rows, func(r *jobtable.Row) bool { return !keep(r) })...)
		}
	}
	return kept, nil
}

// followRepair makes a repair, and updates the jobs of the affected events. A row that it misses is only out of date
// until the job starts or the table's consumer notices, so no trouble with the table keeps the operator from repairing.
func (g *Group) followRepair(ctx context.Context, action store.RepairAction, ranges map[int][]store.Range, repair func() error) error {
	pool := g.stream.client.store.findJobPool()
	if pool == nil || !slices.Contains([]store.RepairAction{store.Redrive, store.Replay, store.GiveUp, store.GiveUpInFlight}, action) {
		return repair()
	}
	stream, err := pool.FindStream(ctx, g.stream.name)
	if err != nil {
		return repair() // which will run into the same error
	}
	jobs := g.openJobs(ctx, stream)
	switch {
	case len(jobs.tables) == 0:
		return repair()
	case action == store.Redrive:
		return jobs.requeueAfter(ctx, g.readLettersIn(ctx, ranges), repair)
	case action == store.Replay:
		return jobs.requeueAfter(ctx, g.stream.readEventsIn(ctx, ranges), repair)
	}
	if err := repair(); err != nil {
		return err
	}
	rows, err := jobs.findRows(ctx, g.readLettersIn(ctx, ranges), func(r *jobtable.Row) bool { return !r.IsFinished() })
	if err == nil {
		err = g.failDeadJobs(ctx, rows)
	}
	warnIfJobsAreBehind(ctx, g.newLogger(), err)
	return nil
}

// followSeek is like followRepair for a seek, which redelivers the dead letters after its position.
func (g *Group) followSeek(ctx context.Context, info *StreamInfo, after []int64, seek func() error) error {
	jobs := g.openJobs(ctx, describeForJobs(info))
	if len(jobs.tables) == 0 {
		return seek()
	}
	ranges := make(map[int][]store.Range)
	for partition, last := range info.Last {
		ranges[partition] = []store.Range{{From: after[partition] + 1, To: last}}
	}
	return jobs.requeueAfter(ctx, g.readLettersIn(ctx, ranges), seek)
}

// requeueAfter makes the failed jobs of the events wait again once reopen has succeeded. It reads their rows first, so
// that it leaves alone a job that has run in between.
func (j *groupJobs) requeueAfter(ctx context.Context, events iter.Seq2[Event, error], reopen func() error) error {
	rows, readErr := j.findRows(ctx, events, func(r *jobtable.Row) bool { return r.Status == jobtable.Failed })
	if err := reopen(); err != nil {
		return err
	}
	_, _, err := jobtable.RequeueAll(ctx, rows, (*jobtable.Row).Requeue)
	warnIfJobsAreBehind(ctx, j.group.newLogger(), cmp.Or(readErr, err))
	return nil
}

func warnIfJobsAreBehind(ctx context.Context, logger *slog.Logger, err error) {
	if err != nil && ctx.Err() == nil {
		logger.LogAttrs(ctx, slog.LevelWarn, "the events have changed, but their jobs show that only later", slog.Any("error", err))
	}
}

// readLettersIn yields the events of the dead letters in the ranges.
func (g *Group) readLettersIn(ctx context.Context, ranges map[int][]store.Range) iter.Seq2[Event, error] {
	return readInRanges(ranges, func(after offset, limit int) ([]Event, error) {
		letters, err := g.readDeadLetters(ctx, &DeadLetter{Event: Event{Partition: after.partition, Sequence: after.sequence}}, limit)
		events := make([]Event, len(letters))
		for i := range letters {
			events[i] = letters[i].Event
		}
		return events, err
	})
}

func (s *Stream) readEventsIn(ctx context.Context, ranges map[int][]store.Range) iter.Seq2[Event, error] {
	return readInRanges(ranges, func(after offset, limit int) ([]Event, error) {
		return s.client.store.Read(ctx, store.ReadRequest{Stream: s.name, Partition: after.partition, After: after.sequence, Limit: limit})
	})
}

// readInRanges yields the events in the ranges from a list that readPage returns in log order. It never asks for more
// events than a range can have.
func readInRanges(ranges map[int][]store.Range, readPage func(after offset, limit int) ([]Event, error)) iter.Seq2[Event, error] {
	const maxPage = 100
	return func(yield func(Event, error) bool) {
		for partition, list := range ranges {
			for _, r := range list {
				for after := r.From - 1; after < r.To; {
					page, err := readPage(offset{partition, after}, int(min(r.To-after, maxPage)))
					if err != nil {
						yield(Event{}, err)
						return
					}
					after = r.To
					for _, e := range page {
						if e.Partition != partition || e.Sequence > r.To {
							after = r.To
							break
						}
						after = e.Sequence
						if !yield(e, nil) {
							return
						}
					}
				}
			}
		}
	}
}

// cancelWithJob removes a scheduled event and cancels its job, which would otherwise keep out its twins until it was due.
// Both happen in one transaction, which is the user's if the backend is bound to one.
func (s *Stream) cancelWithJob(ctx context.Context, in *backend, stream *jobtable.Stream, key, name, version string) (cancelled bool, err error) {
	if !in.inTx {
		err = in.findJobPool().RunTx(ctx, func(ctx context.Context, tx jobtable.Tx) error {
			bound, err := s.client.bindTx(ctx, tx.(Tx))
			if err == nil {
				cancelled, err = s.cancelWithJob(ctx, bound, stream, key, name, version)
			}
			return err
		})
		return cancelled && err == nil, err
	}
	id, err := s.unschedule(ctx, in, key, name, version)
	if id == "" {
		return false, err
	}
	err = s.cancelJobIn(ctx, in.findJobTx(), stream, id)
	// Other events have rows only if an operator has acted on them, so cancelling those needs no right to the job table.
	if errors.Is(err, ErrRefused) && !jobtable.IsInserted(s.name, id) {
		warnIfJobsAreBehind(ctx, s.client.logger.With(slog.String("stream", s.name)), err)
		return true, nil
	}
	return err == nil, err
}

// cancelJobIn cancels the job of a scheduled event that tx has just removed.
func (s *Stream) cancelJobIn(ctx context.Context, tx jobtable.Tx, stream *jobtable.Stream, eventID string) error {
	cancel := func(r *jobtable.Row) bool {
		if r.Sequence > 0 || r.IsFinished() && !r.IsCancelRequested {
			return false
		}
		r.Skip("")
		return true
	}
	id := stream.JobID(eventID)
	for _, queue := range stream.Queues {
		table := jobtable.Open(s.client.store.findJobPool(), queue.Name)
		err := table.WithSavepoint(ctx, tx, func() error {
			if !jobtable.IsInserted(s.name, id) { // MySQL would lock the gap of a missing row, and so block inserts
				hasRow, err := table.HasRow(ctx, tx, id)
				if !hasRow {
					return err
				}
			}
			_, _, err := table.EditInTx(ctx, tx, stream.ID, id, cancel)
			return err
		})
		if err != nil && !errors.Is(err, jobtable.ErrMissing) {
			return err
		}
	}
	return nil
}

// chunkEvents yields the events in pages that aren't empty.
func chunkEvents(events iter.Seq2[Event, error], size int) iter.Seq2[[]Event, error] {
	return func(yield func([]Event, error) bool) {
		var page []Event
		for e, err := range events {
			if err != nil {
				yield(nil, err)
				return
			}
			page = append(page, e)
			if len(page) < size {
				continue
			}
			if !yield(page, nil) {
				return
			}
			page = nil
		}
		if len(page) > 0 {
			yield(page, nil)
		}
	}
}
