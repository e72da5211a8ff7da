package rheo

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/store"
)

// Package jobs calls these functions through internal_hooks.go. They answer its questions about many events at once, for which
// the public API would need several calls per event.

// findJobEvents is like locateJobEvents, without the due times.
func (s *Stream) findJobEvents(ctx context.Context, partitions int, rows []*jobtable.Row) (map[*jobtable.Row]*Event, error) {
	located, err := s.locateJobEvents(ctx, partitions, rows)
	events := make(map[*jobtable.Row]*Event, len(located))
	for r, e := range located {
		events[r] = &e.Event
	}
	return events, err
}

// locateJobEvents returns the event of each row that is still in the stream, by its ID. A scheduled event has the sequence
// number 0 and may lack its content, and one that is about to get its number has -1. Only the former has At and Version.
func (s *Stream) locateJobEvents(ctx context.Context, partitions int, rows []*jobtable.Row) (map[*jobtable.Row]*ScheduledEvent, error) {
	byID := make(map[string]*jobtable.Row)
	var wanted []eventID
	for _, r := range rows {
		for _, id := range r.ListEventIDs() {
			byID[id] = r
			wanted = append(wanted, eventID{partitionOf(cmp.Or(r.Key, id), partitions), id})
		}
	}
	found := make(map[*jobtable.Row]*ScheduledEvent)
	note := func(e ScheduledEvent) {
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
			note(ScheduledEvent{Event: e})
		}
	}

	// Only a job that is still waiting for its event is worth a further search.
	missing := slices.Clone(rows)
	listMissing := func() (ids []string) {
		missing = slices.DeleteFunc(missing, func(r *jobtable.Row) bool { return found[r] != nil || r.IsFinished() && !r.IsCancelRequested })
		for _, r := range missing {
			ids = append(ids, r.ListEventIDs()...)
		}
		return ids
	}
	if len(listMissing()) == 0 {
		return found, nil
	}
	scheduled, err := jobtable.FindScheduled(ctx, s.client.store.findJobPool(), missing)
	if err != nil {
		return nil, err
	}
	for _, at := range scheduled {
		note(ScheduledEvent{Event: Event{ID: at.ID}, At: time.UnixMicro(at.Due).UTC(), Version: at.Version})
	}
	// An event with a name of its own is due at its job's time, unless it has been scheduled again.
	byRunAt := func(a, b *jobtable.Row) int { return cmp.Compare(a.RunAt, b.RunAt) }
	near := jobtable.DueTimes{From: time.UnixMicro(slices.MinFunc(missing, byRunAt).RunAt), To: time.UnixMicro(slices.MaxFunc(missing, byRunAt).RunAt)}
	for _, due := range []jobtable.DueTimes{near, {}} {
		ids := listMissing()
		if len(ids) == 0 {
			return found, nil
		}
		pages, err := Collect(s.scheduledPagesIn(ctx, Filter{IDs: ids}, due))
		if err != nil {
			return nil, err
		}
		for _, e := range slices.Concat(pages...) {
			note(e)
		}
		for some := range slices.Chunk(listMissing(), idsPerCall) { // last, because the events may have just become due
			events, err := Collect(s.query(ctx, Filter{IDs: some}, QueryOptions{}))
			if err != nil {
				return nil, err
			}
			for _, e := range events {
				note(ScheduledEvent{Event: e})
			}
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
	events, err := g.stream.locateJobEvents(ctx, partitions, undelivered)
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
			*f = jobtable.Fate{Kind: jobtable.Scheduled, Until: e.At, Version: e.Version, IsPeriodic: jobtable.IsRepeated((*match.Event)(&e.Event))}
		case e.Sequence < 0:
			f.Kind = jobtable.Due
		case e.Payload == nil:
			*f = jobtable.Fate{Kind: jobtable.Erased, Partition: e.Partition, Sequence: e.Sequence}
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
		case snapshot.finished[at] && rows[i].IsFinished() && at.sequence < stream.First[at.partition]:
			f.Kind = jobtable.Handled // how it ended no longer matters, and finding out would take a read for each job
		case snapshot.finished[at]:
			facts := eventFacts{group: &info, filter: filter, isFinished: true}
			if err := g.explainFinished(ctx, &stream, &facts, f); err != nil {
				return nil, err
			}
		case at.sequence > stream.Last[at.partition]:
			f.Kind = jobtable.Gone
		case pending.Consumer != "":
			f.Kind = jobtable.InFlight
			f.Consumer = pending.Consumer
			f.Until = pending.Until
		case !pending.Until.IsZero():
			f.Kind = jobtable.Delayed
			f.Until = pending.Until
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

// listUnfinished yields the matching events that the group has yet to finish, and the scheduled ones unless due is nil. It
// follows the order in which events move, so it may yield an event twice, but misses none. A scheduled event has its due
// time as its timestamp.
func (g *Group) listUnfinished(ctx context.Context, filter Filter, due *jobtable.DueTimes) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		err := g.walkUnfinished(ctx, filter, due, func(e *Event) bool { return yield(*e, nil) })
		if err != nil {
			yield(Event{}, err)
		}
	}
}

func (g *Group) walkUnfinished(ctx context.Context, filter Filter, due *jobtable.DueTimes, visit func(*Event) bool) error {
	var scheduled []Event
	if due != nil {
		for page, err := range g.stream.scheduledPagesIn(ctx, filter, *due) {
			if err != nil {
				return err
			}
			for _, e := range page {
				if !jobtable.IsInserted(g.stream.name, e.ID) {
					e.Timestamp = e.At
					scheduled = append(scheduled, e.Event)
				}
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
	for i := range scheduled {
		if meetsAll(own, &scheduled[i]) && !visit(&scheduled[i]) {
			return nil
		}
	}
	for page, err := range chunkEvents(g.queryPastFrontier(ctx, &info, filter), jobtable.ListSize) {
		if err != nil {
			return err
		}
		offsets := sortOffsets(offsetsOfEvents(page))
		progress, err := g.readProgress(ctx, &info, offsets)
		if err != nil {
			return err
		}
		finished := progress.listFinished(offsets)
		for i, e := range page {
			if !slices.Contains(finished, offset{e.Partition, e.Sequence}) && meetsAll(own, &e) && !visit(&page[i]) {
				return nil
			}
		}
	}
	return nil
}

// queryPastFrontier yields the matching events that may be unfinished, from the log and from the retained copies.
func (g *Group) queryPastFrontier(ctx context.Context, info *GroupInfo, filter Filter) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		for i := range info.Partitions {
			p := &info.Partitions[i]
			if p.Frontier == p.Last {
				continue
			}
			past := filter
			past.Where = append(slices.Clone(filter.Where), Condition{"partition", "=", p.Partition}, Condition{"sequence", ">", p.Frontier})
			for _, events := range []iter.Seq2[Event, error]{g.stream.query(ctx, past, QueryOptions{}), g.stream.readKept(ctx, past)} {
				for e, err := range events {
					if !yield(e, err) || err != nil {
						return
					}
				}
			}
		}
	}
}

func offsetsOfEvents(events []Event) []offset {
	offsets := make([]offset, len(events))
	for i := range events {
		offsets[i] = offset{events[i].Partition, events[i].Sequence}
	}
	return offsets
}
