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
// doesn't import that package. This file keeps their rows in step with what an operator does to the events, and tells
// package jobs what has become of a job's event. jobs_erase.go removes their data.

// JobTable is a SQL table in which package jobs keeps the jobs of one group.
type JobTable struct {
	// Name is the table's name. It includes a schema only if the table isn't in the store's own.
	Name string `json:"name"`
	// Group is the group that runs the jobs.
	Group string `json:"group"`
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

// describeForJobs leaves out what only a new row needs.
func describeForJobs(info *StreamInfo) *jobtable.Stream {
	stream := &jobtable.Stream{Name: info.Name, ID: info.ID, Partitions: info.Config.Partitions}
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
	if pool == nil || !slices.Contains([]store.RepairAction{store.Redrive, store.Replay, store.GiveUp}, action) {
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
	jobs.warnIfBehind(ctx, err)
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
	j.warnIfBehind(ctx, cmp.Or(readErr, err))
	return nil
}

func (j *groupJobs) warnIfBehind(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		j.group.newLogger().LogAttrs(ctx, slog.LevelWarn, "the events have changed, but their jobs show that only later", slog.Any("error", err))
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

// cancelJobIn cancels the job of a scheduled event that tx has just removed.
func (s *Stream) cancelJobIn(ctx context.Context, tx jobtable.Tx, stream *jobtable.Stream, eventID string) error {
	cancel := func(r *jobtable.Row) bool {
		if r.Sequence > 0 || r.IsFinished() && !r.IsCancelRequested {
			return false
		}
		r.Skip("")
		return true
	}
	for _, queue := range stream.Queues {
		table := jobtable.Open(s.client.store.findJobPool(), queue.Name)
		err := table.WithSavepoint(ctx, tx, func() error {
			_, _, err := table.EditInTx(ctx, tx, stream.ID, jobtable.JobID(s.name, eventID), cancel)
			return err
		})
		if err != nil && !errors.Is(err, jobtable.ErrMissing) {
			return err
		}
	}
	return nil
}

// cancelWithJob is Cancel for the event of an inserted job, whose name is its ID. One transaction removes the event and
// cancels the job, which would otherwise keep out its twins until it was due. Pass nil unless the user has a transaction.
func (s *Stream) cancelWithJob(ctx context.Context, tx jobtable.Tx, key, name string) (cancelled bool, err error) {
	cancel := func(ctx context.Context, tx jobtable.Tx) error {
		bound, err := s.client.bindTx(ctx, tx.(Tx))
		if err != nil {
			return err
		}
		cancelled, err = s.unschedule(ctx, bound, key, name)
		if err != nil || !cancelled {
			return err
		}
		stream, err := tx.FindStream(ctx, s.name)
		if err != nil {
			return err
		}
		return s.cancelJobIn(ctx, tx, stream, name)
	}
	if tx != nil {
		err = cancel(ctx, tx)
	} else {
		err = s.client.store.findJobPool().RunTx(ctx, cancel)
	}
	return cancelled && err == nil, err
}

// findJobEvents returns the event of each row that is still in the stream, by its ID. A scheduled event has the sequence
// number 0, and one that is about to get its number has -1.
func (s *Stream) findJobEvents(ctx context.Context, partitions int, rows []*jobtable.Row) (map[*jobtable.Row]*Event, error) {
	byID := make(map[string]*jobtable.Row)
	var wanted []eventID
	for _, r := range rows {
		for _, id := range r.ListEventIDs() {
			byID[id] = r
			wanted = append(wanted, eventID{partitionOf(cmp.Or(r.Key, id), partitions), id})
		}
	}
	found := make(map[*jobtable.Row]*Event)
	note := func(e Event) {
		r := byID[e.ID]
		if r != nil && (e.Key == r.Key || e.Payload == nil) {
			found[r] = &e
		}
	}
	for some := range slices.Chunk(wanted, idsPerCall) {
		events, err := s.readByIDOrKept(ctx, some)
		if err != nil {
			return nil, err
		}
		for _, e := range events {
			note(e)
		}
	}

	// The rest takes two scans, which only a job that is still waiting for its event is worth.
	var missing Filter
	for id, r := range byID {
		if found[r] == nil && (!r.IsFinished() || r.IsCancelRequested) {
			missing.IDs = append(missing.IDs, id)
		}
	}
	if len(missing.IDs) == 0 {
		return found, nil
	}
	scheduled, err := Collect(s.Scheduled(ctx, missing))
	if err != nil {
		return nil, err
	}
	for _, e := range scheduled {
		note(e.Event)
	}
	missing.IDs = slices.DeleteFunc(missing.IDs, func(id string) bool { return found[byID[id]] != nil })
	for some := range slices.Chunk(missing.IDs, idsPerCall) { // last, because the events may have just become due
		events, err := Collect(s.query(ctx, Filter{IDs: some}, QueryOptions{}))
		if err != nil {
			return nil, err
		}
		for _, e := range events {
			note(e)
		}
	}
	return found, nil
}

// placeJobs returns the fates as far as they follow from the rows and the log. Those of the events in the log are Unknown
// but have a position, and offsets lists these in order.
func (g *Group) placeJobs(ctx context.Context, rows []*jobtable.Row) (fates []jobtable.Fate, offsets []offset, err error) {
	partitions, err := g.stream.countPartitions(ctx, g.stream.client.store)
	if err != nil {
		return nil, nil, err
	}
	undelivered := slices.DeleteFunc(slices.Clone(rows), func(r *jobtable.Row) bool { return r.Sequence > 0 || r.IsErased })
	events, err := g.stream.findJobEvents(ctx, partitions, undelivered)
	if err != nil {
		return nil, nil, err
	}
	fates = make([]jobtable.Fate, len(rows))
	for i, r := range rows {
		f := &fates[i]
		e := events[r]
		switch {
		case r.Sequence > 0:
			*f = jobtable.Fate{Partition: r.Partition, Sequence: r.Sequence}
		case r.IsErased: // without its key, the event can't be found
			f.Kind = jobtable.Erased
		case e == nil:
			f.Kind = jobtable.Gone
		case e.Sequence == 0:
			f.Kind = jobtable.Scheduled
		case e.Sequence < 0:
			f.Kind = jobtable.Due
		default:
			*f = jobtable.Fate{Partition: e.Partition, Sequence: e.Sequence}
		}
		if f.Sequence > 0 {
			offsets = append(offsets, offset{f.Partition, f.Sequence})
		}
	}
	return fates, sortOffsets(offsets), nil
}

// failDeadJobs marks those of the jobs as failed whose events are dead letters.
func (g *Group) failDeadJobs(ctx context.Context, rows []*jobtable.Row) error {
	fates, offsets, err := g.placeJobs(ctx, rows)
	if err != nil {
		return err
	}
	letters, err := g.findDeadLetters(ctx, offsets)
	if err != nil {
		return err
	}
	for i := range fates {
		f := &fates[i]
		letter, isDead := letters[offset{f.Partition, f.Sequence}]
		f.Kind = jobtable.Unknown
		if isDead {
			f.Kind = jobtable.Dead
			f.Reason = letter.Reason
		}
	}
	_, err = jobtable.ConcludeAll(ctx, rows, fates)
	return err
}

// findFates returns what has become of each job's event.
func (g *Group) findFates(ctx context.Context, rows []*jobtable.Row) ([]jobtable.Fate, error) {
	fates, offsets, err := g.placeJobs(ctx, rows)
	if err != nil || len(offsets) == 0 {
		return fates, err
	}
	stream, err := g.stream.readInfo(ctx, g.stream.client.store)
	if err != nil {
		return nil, err
	}
	info, err := g.readInfo(ctx)
	if err != nil {
		return nil, err
	}
	if stream.ID != rows[0].StreamID || len(info.Partitions) != len(stream.Last) {
		return nil, errGroupReplaced
	}
	filter, err := info.Config.Filter.parse()
	if err != nil {
		return nil, err
	}
	snapshot, err := g.readSnapshot(ctx, &info, offsets)
	if err != nil {
		return nil, err
	}
	for i := range fates {
		f := &fates[i]
		at := offset{f.Partition, f.Sequence}
		pending := snapshot.pending[at]
		letter, isDead := snapshot.deadLetters[at]
		switch {
		case f.Kind != jobtable.Unknown:
		case isDead:
			f.Kind = jobtable.Dead
			f.Reason = letter.Reason
		case snapshot.finished[at]:
			facts := eventFacts{group: &info, filter: filter, isFinished: true}
			if err := g.explainFinished(ctx, &stream, &facts, f); err != nil {
				return nil, err
			}
		case at.sequence > stream.Last[at.partition]:
			f.Kind = jobtable.Gone
		case pending.Consumer != "":
			f.Kind = jobtable.InFlight
		case !pending.Until.IsZero():
			f.Kind = jobtable.Delayed
		default:
			f.Kind = jobtable.Due
		}
	}
	return fates, nil
}

func (g *Group) explainFinished(ctx context.Context, stream *StreamInfo, facts *eventFacts, f *jobtable.Fate) error {
	traced, err := g.stream.readTracedAt(ctx, stream, offset{f.Partition, f.Sequence}, "")
	if err != nil {
		return err
	}
	state := concludeState(traced, facts)
	f.IsInLog = f.Sequence >= stream.First[f.Partition]
	switch state.State {
	case StateFinished:
		f.Kind = jobtable.Handled
	case StateErased:
		f.Kind = jobtable.Erased
	default:
		f.Kind = jobtable.Skipped
		f.Reason = state.String()
	}
	return nil
}

// reopenJobEvents redelivers the events of jobs that are to run again, whatever the group's order.
func (g *Group) reopenJobEvents(ctx context.Context, fates []jobtable.Fate) error {
	offsets := make(map[store.RepairAction][]offset)
	for _, f := range fates {
		action := store.Replay
		if f.Kind == jobtable.Dead {
			action = store.Redrive
		}
		offsets[action] = append(offsets[action], offset{f.Partition, f.Sequence})
	}
	for action, list := range offsets {
		if _, err := g.repairEvents(ctx, action, list); err != nil {
			return err
		}
	}
	return nil
}

// holdsLease asks the store whether this process has the event in flight.
func (g *Group) holdsLease(ctx context.Context, e *Event) (bool, error) {
	c := g.stream.client
	page, err := c.store.Pending(ctx, store.PendingRequest{
		Stream: g.stream.name, Group: g.name, AfterPartition: e.Partition, AfterSequence: e.Sequence - 1, Limit: 1,
	})
	if err != nil || len(page) == 0 {
		return false, err
	}
	return page[0].Partition == e.Partition && page[0].Sequence == e.Sequence && page[0].Consumer == c.process, nil
}

func (g *Group) summarizeLetters(ctx context.Context) (count, lastFailedAt int64, err error) {
	info, err := g.readInfo(store.AllowPending(ctx))
	return info.DeadLetters, info.LastFailedAt.UnixMicro(), err
}

// listUnfinished yields the matching events that the group has yet to finish. It follows the order in which events move,
// so it may yield an event twice, but misses none. A scheduled event has its due time as its timestamp.
func (g *Group) listUnfinished(ctx context.Context, filter Filter, withScheduled bool) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		err := g.walkUnfinished(ctx, filter, withScheduled, func(e *Event) bool { return yield(*e, nil) })
		if err != nil {
			yield(Event{}, err)
		}
	}
}

func (g *Group) walkUnfinished(ctx context.Context, filter Filter, withScheduled bool, visit func(*Event) bool) error {
	var scheduled []ScheduledEvent
	if withScheduled {
		for e, err := range g.stream.Scheduled(ctx, filter) {
			if err != nil {
				return err
			}
			if !jobtable.IsInserted(g.stream.name, e.ID) {
				scheduled = append(scheduled, e)
			}
		}
	}
	info, err := g.readInfo(ctx)
	if err != nil {
		return err
	}
	own, err := info.Config.Filter.parse()
	if err != nil {
		return err
	}
	for _, e := range scheduled {
		e.Timestamp = e.At
		if meetsAll(own, &e.Event) && !visit(&e.Event) {
			return nil
		}
	}
	for i := range info.Partitions {
		p := &info.Partitions[i]
		if p.Frontier == p.Last {
			continue
		}
		unfinished := filter
		unfinished.Where = append(slices.Clone(filter.Where), Condition{"partition", "=", p.Partition}, Condition{"sequence", ">", p.Frontier})
		events := g.stream.query(ctx, unfinished, QueryOptions{})
		for page, err := range chunkEvents(events, jobtable.ListSize) {
			if err != nil {
				return err
			}
			progress, err := g.readProgress(ctx, &info, offsetsOfEvents(page))
			if err != nil {
				return err
			}
			finished := progress.listFinished(offsetsOfEvents(page))
			for _, e := range page {
				if !slices.Contains(finished, offset{e.Partition, e.Sequence}) && meetsAll(own, &e) && !visit(&e) {
					return nil
				}
			}
		}
	}
	return nil
}

func offsetsOfEvents(events []Event) []offset {
	offsets := make([]offset, len(events))
	for i := range events {
		offsets[i] = offset{events[i].Partition, events[i].Sequence}
	}
	return offsets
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
