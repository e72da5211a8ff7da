package rheo

import (
	"context"
	"errors"
	"slices"
)

// Stores can list scheduled events only by due time, so a trace scans them, soonest first, until its budget runs out,
// and reports how many it skipped.

// scheduledCost is how much of MaxSearched one scheduled event uses. It is high because the store can't filter them,
// and has to transfer every one.
const scheduledCost = 20

// findScheduled returns the scheduled events whose ID, key or correlation ID is the search text, that share a key with
// a match, or that were caused by one of the given events. Pass the tracer's own nodes, because they are compared by
// pointer.
func (t *tracer) findScheduled(ctx context.Context, text string, events []*TracedEvent) ([]ScheduledEvent, error) {
	keys := map[string]bool{text: true}
	for _, e := range events {
		if e.IsMatch {
			keys[e.Key] = true
		}
	}
	delete(keys, "")
	var found []ScheduledEvent
	hasMore := false
	err := t.visitScheduled(ctx, func(e *ScheduledEvent) {
		isEffect := slices.Contains(events, t.chooseCause(&TracedEvent{Event: e.Event}))
		if !keys[e.Key] && e.ID != text && correlationOf(&e.Event) != text && !isEffect {
			return
		}
		found = append(found, *e)
		slices.SortStableFunc(found, func(a, b ScheduledEvent) int { return a.At.Compare(b.At) })
		if len(found) > t.options.Limit {
			found = found[:t.options.Limit]
			hasMore = true
		}
	})
	if hasMore {
		t.noteCut("More events are scheduled. These are the next %d.", len(found))
	}
	return found, err
}

// visitScheduled visits the scheduled events of all streams until the budget or the time runs out.
func (t *tracer) visitScheduled(ctx context.Context, visit func(*ScheduledEvent)) error {
	streams, err := t.listSchedulingStreams(ctx)
	if err != nil {
		return err
	}
	end := t.chooseEnd()
	budget := t.options.MaxSearched / scheduledCost
	for i, name := range streams {
		share := budget / int64(len(streams)-i)
		read, isCut, err := t.client.Stream(name).visitScheduled(ctx, visit, func(read int64) bool {
			return read >= share || isOver(end)
		})
		budget -= read
		if isCut {
			var all int64
			all, err = t.client.store.CountScheduled(ctx, name)
			t.noteGap(name, forScheduled, all-read)
		}
		if err != nil && !errors.Is(err, ErrNotFound) {
			return err
		}
	}
	return nil
}

func (t *tracer) listSchedulingStreams(ctx context.Context) ([]string, error) {
	if !t.client.store.canSchedule() || len(t.streams) == 0 {
		return nil, nil
	}
	var names []string
	for i := range t.streams {
		names = append(names, t.streams[i].Name)
	}
	next, _, err := t.client.store.NextScheduled(ctx, names)
	if errors.Is(err, ErrRefused) { // the database role may have access only to the log
		t.addNote("Scheduled events were not searched: %v.", err)
		return nil, nil
	}
	return slices.DeleteFunc(names, func(name string) bool { return next[name].IsZero() }), err
}

func (s *Stream) visitScheduled(
	ctx context.Context, visit func(*ScheduledEvent), mustStop func(read int64) bool,
) (read int64, isCut bool, err error) {
	if mustStop(0) {
		return 0, true, nil
	}
	for e, err := range s.Scheduled(ctx, Filter{}) {
		if err != nil {
			return read, false, err
		}
		e.Stream = s.name
		visit(&e)
		read++
		if mustStop(read) {
			return read, true, nil
		}
	}
	return read, false, nil
}
