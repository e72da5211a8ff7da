package rheo

import (
	"context"
	"iter"

	"github.com/rheo-go/rheo/store"
)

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
	report, _ := ctx.Value(progressKey{}).(func(int64))
	for ranges, err := range splitIntoSteps(action, offsets) {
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
