package rheo

import (
	"context"
	"errors"
	"fmt"

	"github.com/rheo-go/rheo/store"
)

// There are two ways to redeliver events. Replay reopens the selected events and leaves the rest of the group's
// progress alone, whereas Seek discards the progress and continues from a position.

// Replay redelivers the matching events to this group, whether they succeeded, failed or became dead letters. Other
// groups are unaffected. Use it after you have fixed a bug. To preview the events, pass the same filter to
// [Stream.Query]. Replay also covers any [Stream.KeptEvents] that are unfinished or dead letters in this group.
//
// Only events that also match the group's own filter are redelivered. Replay returns their number, not counting
// events that the group has yet to receive for the first time. It returns [ErrInvalid] if the filter is empty, or
// if one of its lists is empty or contains an empty string. To start over from the beginning, use [Group.Seek].
//
// Replay works in batches, so it can handle any number of events; see [WithProgress]. If it is interrupted between
// batches, it returns the number replayed so far and [ErrAmbiguous]. Retrying the call redelivers the events that were
// already replayed, too.
func (g *Group) Replay(ctx context.Context, filter Filter) (int64, error) {
	n, err := g.replayEvents(ctx, filter)
	return n, g.wrapError("replay", err)
}

func (g *Group) replayEvents(ctx context.Context, filter Filter) (int64, error) {
	if err := g.checkCall(ctx); err != nil {
		return 0, err
	}
	if err := filter.checkSelection("to start over from the beginning, use Seek"); err != nil {
		return 0, err
	}
	info, err := g.readInfo(ctx)
	if err != nil {
		return 0, err
	}
	own, err := info.Config.Filter.parse()
	if err != nil {
		return 0, err
	}
	open, dead, err := g.findKeptToReplay(ctx, &info, filter, own)
	if err != nil {
		return 0, err
	}
	// Some of these events may not be dead letters, which is harmless because Redrive ignores them.
	redriven, err := g.repairInSteps(ctx, store.Redrive, func(yield func(offset, error) bool) {
		for _, at := range dead {
			if !yield(at, nil) {
				return
			}
		}
	})
	if err != nil {
		return redriven, err
	}
	return g.continueRepair(ctx, redriven, store.Replay, func(yield func(offset, error) bool) {
		for _, at := range open {
			if !yield(at, nil) {
				return
			}
		}
		for event, err := range g.stream.query(ctx, filter, QueryOptions{}) {
			if (err != nil || meetsAll(own, &event)) && !yield(offset{event.Partition, event.Sequence}, err) {
				return
			}
		}
	})
}

// Seek moves the group to a position. Events after the position are delivered, even if the group had already
// finished them, and events before it are skipped. For example, seeking to [End] skips the backlog, and seeking to
// [Beginning] starts over.
//
// The group's consumers lose their leases on any events in flight. Dead letters after the position are removed,
// because their events will be redelivered. Unfinished events after the position are still delivered even if
// retention has trimmed them from the log.
func (g *Group) Seek(ctx context.Context, to Position) error {
	return g.wrapError("seek", g.seekPosition(ctx, to))
}

func (g *Group) seekPosition(ctx context.Context, to Position) error {
	if err := g.checkCall(ctx); err != nil {
		return err
	}
	info, err := g.stream.readInfo(ctx, g.stream.client.store)
	if err != nil {
		return err
	}
	after, err := g.stream.resolveIn(ctx, &info, to)
	if err != nil {
		return err
	}
	if t, isTime := to.parseTime(); isTime {
		// Reread the bounds, because a trim may have moved events from the log to the retained copies in the meantime.
		latest, err := g.stream.readInfo(ctx, g.stream.client.store)
		if err != nil {
			return err
		}
		if latest.ID != info.ID || len(latest.First) != len(after) {
			return fmt.Errorf("%w: the stream was deleted and created again", ErrNotFound)
		}
		if err := g.stream.moveBeforeKept(ctx, &latest, after, t); err != nil {
			return err
		}
	}
	return g.seekAndNote(ctx, after)
}

// seekAndNote moves the group and records the skipped events. It tolerates unreadable progress, because seeking is how
// a damaged group is repaired.
//
// Traces use the records (history.go) to tell skipped events from handled ones, so they must never list too few, even
// after a crash. We therefore write Skipped before the seek, and RestartedAfter, which clears records, after it.
func (g *Group) seekAndNote(ctx context.Context, after []int64) error {
	info, err := g.readInfo(ctx)
	if err != nil && !errors.Is(err, ErrRefused) {
		return err
	}
	skipped := make(map[int]store.Span)
	for partition, last := range after {
		span := store.Span{First: 1, Last: last}
		if partition < len(info.Partitions) {
			span.First = info.Partitions[partition].Frontier + 1
		}
		if span.First <= span.Last {
			skipped[partition] = span
		}
	}
	if len(skipped) > 0 {
		if err := g.changeHistory(ctx, store.HistoryChange{Skipped: skipped}); err != nil {
			return err
		}
	}
	if err := g.stream.client.store.Seek(ctx, g.stream.name, g.name, after); err != nil {
		return markAmbiguous(err, len(skipped) > 0)
	}
	return markAmbiguous(g.changeHistory(ctx, store.HistoryChange{RestartedAfter: after}), true)
}
