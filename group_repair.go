package rheo

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/rheo-go/rheo/internal/rates"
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
// In a group with a [JobTable], a job that has succeeded or was cancelled doesn't run again although its event is
// redelivered and counted. To run it, use package jobs.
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
			isSelected := err == nil && meetsAll(own, &event)
			if (err != nil || isSelected) && !yield(offset{event.Partition, event.Sequence}, err) {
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
	return g.followSeek(ctx, &info, after, func() error { return g.seekAndNote(ctx, after) })
}

// seekAndNote moves the group and records the skipped events. It tolerates unreadable progress, because seeking is how
// a damaged group is repaired.
//
// Traces use the records (group_history.go) to tell skipped events from handled ones, so they must never list too few, even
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
	return markAmbiguous(g.changeHistory(ctx, describeSeek(&info, after)), true)
}

// RetryKeyNow is like [Group.RetryNow] for a single key, and also lifts any [Throttle] on that key. It returns the
// number of events that were waiting for a retry or for the throttle. The group's rate limits still apply, and a
// paused key stays paused; see [Group.ResumeKey].
//
// RetryKeyNow scans all of the group's pending events. If it fails, call it again.
func (g *Group) RetryKeyNow(ctx context.Context, key string) (int64, error) {
	n, err := g.retryKeyNow(ctx, key)
	return n, g.wrapError("retry a key of", err)
}

func (g *Group) retryKeyNow(ctx context.Context, key string) (int64, error) {
	if err := g.checkKeyCall(ctx, key); err != nil {
		return 0, err
	}
	var undelayed int64
	retried, err := g.repairInSteps(ctx, store.RetryNow, g.findWaiting(ctx, key, func(e *PendingEvent) bool {
		if e.Until.IsZero() {
			undelayed++
		}
		return !e.Until.IsZero()
	}))
	if err != nil {
		return retried, err
	}
	wasThrottled, err := g.endKeyThrottle(ctx, key)
	if wasThrottled {
		retried += undelayed
	}
	return retried, markAmbiguous(err, true)
}

func (g *Group) endKeyThrottle(ctx context.Context, key string) (wasThrottled bool, err error) {
	endThrottle := func(_ rates.Scope, s *rates.State, now rates.Time) {
		wasThrottled = s.ThrottledUntil > now
		s.ThrottledUntil = 0
	}
	err = g.newLimitRecords(anyGroupID).Edit(ctx, endThrottle, rates.Key(key))
	if err == nil {
		err = g.openKeys(ctx, []string{key})
	}
	if errors.Is(err, ErrUnsupported) {
		return false, nil
	}
	return wasThrottled, err
}

// GiveUpKey moves one key's pending events to the dead-letter queue, and returns the number moved. Use it when a
// customer is gone for good. It covers events that have failed or are held back by a rate limit, throttle or pause,
// but not events that are in flight or that the group has not reached yet. Later events with the key are delivered
// as usual unless the key is paused.
//
// GiveUpKey scans all of the group's pending events. If it fails, call it again.
func (g *Group) GiveUpKey(ctx context.Context, key string) (int64, error) {
	var n int64
	err := g.checkKeyCall(ctx, key)
	if err == nil {
		n, err = g.repairInSteps(ctx, store.GiveUp, g.findWaiting(ctx, key, func(*PendingEvent) bool { return true }))
	}
	return n, g.wrapError("give up a key of", err)
}

// findWaiting yields the offsets of the key's pending events that are not in flight and that isSelected accepts.
func (g *Group) findWaiting(ctx context.Context, key string, isSelected func(*PendingEvent) bool) iter.Seq2[offset, error] {
	return func(yield func(offset, error) bool) {
		for event, err := range g.pendingEvents(ctx) {
			if err != nil {
				yield(offset{}, err)
				return
			}
			isWaiting := event.Key == key && event.Consumer == ""
			if isWaiting && isSelected(&event) && !yield(offset{event.Partition, event.Sequence}, nil) {
				return
			}
		}
	}
}

// A replay or redrive can select millions of scattered events. A single request would stall the group's consumers and
// overflow its ledger (the stored list of unfinished events), so we send batches, called steps, and the store makes
// room before each one. Steps follow the log's order, so that an ordered group receives the events in order.

// repairStep is the number of events per step. For a replay it counts ranges, whose cost doesn't depend on their
// length.
const repairStep = 1000

type progressKey struct{}

// WithProgress returns a context that makes bulk operations such as [Group.Replay], [Group.Redrive] and
// [Group.GiveUp] call report after each batch. The callback runs on the caller's goroutine, and receives the number
// of events changed so far. To follow a search, use [WithSearchProgress]; to save a handler's progress, use
// [Continue].
func WithProgress(ctx context.Context, report func(changed int64)) context.Context {
	return context.WithValue(ctx, progressKey{}, report)
}

// repairInSteps applies action to the events at the offsets, which must ascend within each partition. It returns the
// number changed, even on an error.
func (g *Group) repairInSteps(ctx context.Context, action store.RepairAction, offsets iter.Seq2[offset, error]) (changed int64, err error) {
	return g.continueRepair(ctx, 0, action, offsets)
}

// continueRepair is like repairInSteps, but starts its count at changed.
func (g *Group) continueRepair(ctx context.Context, changed int64, action store.RepairAction, offsets iter.Seq2[offset, error]) (int64, error) {
	for ranges, err := range splitIntoSteps(action, offsets) {
		if err == nil {
			err = g.noteRepair(ctx, action, ranges)
		}
		if err == nil {
			changed, err = g.sendRepair(ctx, changed, action, ranges)
		}
		if err != nil {
			return changed, markAmbiguous(err, changed > 0)
		}
	}
	return changed, nil
}

// sendRepair performs one step, adds its events to changed, and reports the progress.
func (g *Group) sendRepair(ctx context.Context, changed int64, action store.RepairAction, ranges map[int][]store.Range) (int64, error) {
	n, err := g.storeRepair(ctx, store.RepairRequest{Action: action, Ranges: ranges})
	if err != nil {
		return changed, err
	}
	reportProgress(ctx, changed+n)
	return changed + n, nil
}

// storeRepair adds the group's names to the request.
func (g *Group) storeRepair(ctx context.Context, r store.RepairRequest) (n int64, err error) {
	r.Stream = g.stream.name
	r.Group = g.name
	err = g.followRepair(ctx, r.Action, r.Ranges, func() (err error) {
		n, err = g.stream.client.store.Repair(ctx, r)
		return err
	})
	return n, err
}

func reportProgress(ctx context.Context, changed int64) {
	if report, _ := ctx.Value(progressKey{}).(func(int64)); report != nil {
		report(changed)
	}
}

func splitIntoSteps(action store.RepairAction, offsets iter.Seq2[offset, error]) iter.Seq2[map[int][]store.Range, error] {
	return func(yield func(map[int][]store.Range, error) bool) {
		ranges := make(map[int][]store.Range)
		size := 0
		previous := offset{partition: -1}
		for p, err := range offsets {
			if err != nil {
				yield(nil, err)
				return
			}
			continuesRange := p == offset{previous.partition, previous.sequence + 1}
			if action != store.Replay || !continuesRange {
				size++
			}
			if size > repairStep {
				if !yield(ranges, nil) {
					return
				}
				ranges = make(map[int][]store.Range)
				size = 1
			}
			ranges[p.partition] = store.ExtendRanges(ranges[p.partition], p.sequence)
			previous = p
		}
		if size > 0 {
			yield(ranges, nil)
		}
	}
}

// repairEvents applies action to offsets in any order, ignoring events to which the action doesn't apply.
func (g *Group) repairEvents(ctx context.Context, action store.RepairAction, offsets []offset) (int, error) {
	if err := g.checkCall(ctx); err != nil || len(offsets) == 0 {
		return 0, err
	}
	n, err := g.repairInSteps(ctx, action, func(yield func(offset, error) bool) {
		for _, p := range sortOffsets(offsets) {
			if !yield(p, nil) {
				return
			}
		}
	})
	return int(n), err
}
