package cli

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
)

// A replay or seek can only redeliver events that still exist. This file reports the period that retention has removed,
// so that users don't mistake a partial repair for a complete one.

// noteRemoved prints which part of a period retention has removed, and returns the end of that part, or the zero time
// if nothing was removed. A zero since or before leaves the period open on that side.
func (a *app) noteRemoved(ctx context.Context, stream *rheo.Stream, since, before time.Time) time.Time {
	end, err := stream.RetainedSince(ctx)
	if err != nil {
		a.printNote(uncheckedRetention, err)
		return time.Time{}
	}
	if !before.IsZero() && before.Before(end) {
		end = before
	}
	if !since.Before(end) {
		return time.Time{}
	}
	period := "before " + formatTime(end)
	if !since.IsZero() {
		period = "from " + formatTime(since) + " to " + formatTime(end)
	}
	a.printNote("Retention has removed the events %s, so they cannot be redelivered.", period)
	return end.UTC()
}

const uncheckedRetention = "Could not check whether retention has removed some of the events: %v"

// noteRemovedAfter is like noteRemoved, for the events after a position.
func (a *app) noteRemovedAfter(ctx context.Context, stream *rheo.Stream, position rheo.Position) {
	since, err := time.Parse(time.RFC3339Nano, string(position))
	if err == nil {
		a.noteRemoved(ctx, stream, since, time.Time{})
		return
	}
	isRemoved, err := isBeforeLog(ctx, stream, position)
	if err != nil {
		a.printNote(uncheckedRetention, err)
	} else if isRemoved {
		a.noteRemoved(ctx, stream, time.Time{}, time.Time{})
	}
}

// isBeforeLog reports whether any partition has been trimmed past the position.
func isBeforeLog(ctx context.Context, stream *rheo.Stream, position rheo.Position) (bool, error) {
	info, err := stream.Info(ctx)
	if err != nil {
		return false, err
	}
	after, err := stream.ResolvePosition(ctx, position)
	for partition := range min(len(after), len(info.First)) {
		if after[partition]+1 < info.First[partition] {
			return true, nil
		}
	}
	return false, err
}

// noteLastCopies warns if the events of some dead letters are no longer in the log, so that a replay cannot undo a
// discard.
func (a *app) noteLastCopies(ctx context.Context, group *rheo.Group, letters []rheo.Event) error {
	info, err := group.Stream().Info(ctx)
	if err != nil {
		return err
	}
	removed := 0
	for i := range letters {
		e := &letters[i]
		if e.Partition < len(info.First) && e.Sequence < info.First[e.Partition] {
			removed++
		}
	}
	if removed > 0 {
		a.printNote("Retention has removed %d of these events from the stream, so you cannot replay them later.", removed)
	}
	return nil
}
