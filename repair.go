package rheo

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

// There are two ways to deliver events again. Replay opens the selected events, and leaves the rest of the group's
// progress as it is. Seek forgets that progress, and continues from a position.

// Replay delivers the selected events to this group again, whether they were finished, failed or dead letters. Other groups do
// not notice. Use it after you have fixed a bug. To see first what it will deliver, pass the same filter to [Stream.Query].
// Replay also selects those of [Stream.KeptEvents] that are unfinished or dead letters in the group.
//
// Replay delivers only events that the filter of the group selects. It returns how many it will deliver again. Events that the group has never had do not count: they are still to
// come. If the filter or one of its lists is empty, or a list has an empty string, Replay returns [ErrInvalid].
// To start over from the beginning, use [Group.Seek].
//
// Replay takes any number of events, in steps; see [WithProgress]. If it ends between two steps, it returns how many it has replayed, and
// [ErrAmbiguous]. If you repeat the call, the group gets those events once more.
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
	redriven, err := g.repairInSteps(ctx, store.Redrive, func(yield func(place, error) bool) { // it changes only dead letters
		for _, at := range dead {
			if !yield(at, nil) {
				return
			}
		}
	})
	if err != nil {
		return redriven, err
	}
	return g.continueRepair(ctx, redriven, store.Replay, func(yield func(place, error) bool) {
		for _, at := range open {
			if !yield(at, nil) {
				return
			}
		}
		for event, err := range g.stream.query(ctx, filter, QueryOptions{}) {
			if (err != nil || meetsAll(own, &event)) && !yield(place{event.Partition, event.Sequence}, err) {
				return
			}
		}
	})
}

// Seek moves the group to a position. Events after it are delivered, even if the group has finished them before. Events before
// it are not. For example, Seek(ctx, [End]) skips the backlog, and Seek(ctx, [Beginning]) starts over.
//
// Consumers that work on events of the group lose their leases. Dead letters after the position are removed, because their
// events are delivered again. Of the events that retention has removed from the log, those after the position that the group has
// not finished are still delivered.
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
		latest, err := g.stream.readInfo(ctx, g.stream.client.store) // a trim may have moved events from the log to the copies meanwhile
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

// RetryKeyNow is [Group.RetryNow] for the events with one key. It also ends a wait that a handler has asked for with [Throttle]. It returns how
// many events have waited for either. The rates of the group still apply, and so does a pause of the key; see [Group.ResumeKey].
//
// RetryKeyNow reads all pending events of the group. If it fails, call it again.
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

// endKeyThrottle ends a [Throttle] of a key, and reports whether there was one.
func (g *Group) endKeyThrottle(ctx context.Context, key string) (wasThrottled bool, err error) {
	endThrottle := func(_ rates.Scope, s *rates.State, now rates.Time) {
		wasThrottled = s.ThrottledUntil > now
		s.ThrottledUntil = 0
	}
	err = g.newLimitRecords("").Edit(ctx, endThrottle, rates.Key(key))
	if err == nil {
		err = g.openKeys(ctx, []string{key})
	}
	if errors.Is(err, ErrUnsupported) {
		return false, nil
	}
	return wasThrottled, err
}

// GiveUpKey makes dead letters of the pending events with one key, and returns how many. Use it if a customer is gone for good. It concerns
// events that have failed, and those that wait because of a rate, a throttle or a pause. It ignores events in flight, and those that no consumer
// has come to yet. Later events with the key are delivered as usual, unless the key is paused.
//
// GiveUpKey reads all pending events of the group. If it fails, call it again.
func (g *Group) GiveUpKey(ctx context.Context, key string) (int64, error) {
	var n int64
	err := g.checkKeyCall(ctx, key)
	if err == nil {
		n, err = g.repairInSteps(ctx, store.GiveUp, g.findWaiting(ctx, key, func(*PendingEvent) bool { return true }))
	}
	return n, g.wrapError("give up a key of", err)
}

// findWaiting yields the places of the selected pending events of a key that no consumer has.
func (g *Group) findWaiting(ctx context.Context, key string, isSelected func(*PendingEvent) bool) iter.Seq2[place, error] {
	return func(yield func(place, error) bool) {
		for event, err := range g.pendingEvents(ctx, 0) {
			if err != nil {
				yield(place{}, err)
				return
			}
			isWaiting := event.Key == key && event.Consumer == ""
			if isWaiting && isSelected(&event) && !yield(place{event.Partition, event.Sequence}, nil) {
				return
			}
		}
	}
}

// A replay or a redrive can select millions of events that lie far apart. In one request they would stop the group's consumers for long,
// and would not fit into its ledger. So they go to the store in steps, and the store makes room before each. For example, a redrive
// of 2,500 dead letters makes three requests. The steps follow the order of the log, so a group with an ordering gets the events in order.

// repairStep is the number of events in a step. A replay counts ranges instead, because a range of any length costs it the same.
const repairStep = 1000

type progressKey struct{}

// WithProgress returns a context with which [Group.Replay], [Group.Redrive], [Group.RedriveAll], [Group.Discard] and [Group.GiveUp] call
// report after each of their steps. Report receives the number of events that the call has changed so far, and runs on the goroutine
// of the call.
func WithProgress(ctx context.Context, report func(changed int64)) context.Context {
	return context.WithValue(ctx, progressKey{}, report)
}

// repairInSteps changes the events at the places, which are ascending in each partition. It returns how many it has changed, also with an error.
func (g *Group) repairInSteps(ctx context.Context, action store.RepairAction, places iter.Seq2[place, error]) (changed int64, err error) {
	return g.continueRepair(ctx, 0, action, places)
}

// continueRepair is repairInSteps for a call that has changed some events already.
func (g *Group) continueRepair(ctx context.Context, changed int64, action store.RepairAction, places iter.Seq2[place, error]) (int64, error) {
	report, _ := ctx.Value(progressKey{}).(func(int64))
	for ranges, err := range splitIntoSteps(action, places) {
		if err == nil {
			err = g.noteRepair(ctx, action, ranges)
		}
		if err != nil {
			return changed, markAmbiguous(err, changed > 0)
		}
		n, err := g.stream.client.store.Repair(ctx, store.RepairRequest{Stream: g.stream.name, Group: g.name, Action: action, Ranges: ranges})
		if err != nil {
			return changed, markAmbiguous(err, changed > 0)
		}
		changed += n
		if report != nil {
			report(changed)
		}
	}
	return changed, nil
}

// splitIntoSteps yields the ranges of each step.
func splitIntoSteps(action store.RepairAction, places iter.Seq2[place, error]) iter.Seq2[map[int][]store.Range, error] {
	return func(yield func(map[int][]store.Range, error) bool) {
		ranges := make(map[int][]store.Range)
		size := 0
		previous := place{partition: -1}
		for p, err := range places {
			if err != nil {
				yield(nil, err)
				return
			}
			continuesRange := p == place{previous.partition, previous.sequence + 1}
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
