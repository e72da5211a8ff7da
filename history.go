package rheo

import (
	"context"
	"reflect"
	"time"

	"github.com/rheo-go/rheo/store"
)

// This file keeps the store.History of a group, from which a trace learns that an event may have been skipped or
// discarded. The history may name too many events, but never too few. So a seek or a repair notes its events first,
// and a seek clears what it has opened again afterwards. Only a change of the filter is noted after it is stored.

// changeHistory does nothing if the store keeps no history.
func (g *Group) changeHistory(ctx context.Context, change store.HistoryChange) error {
	return g.stream.client.store.ChangeHistory(ctx, g.stream.name, g.name, change)
}

// noteRepair is called before each step of a repair.
func (g *Group) noteRepair(ctx context.Context, action store.RepairAction, ranges map[int][]store.Range) error {
	spans := make(map[int]store.Span, len(ranges))
	for partition, list := range ranges {
		spans[partition] = store.Span{First: list[0].From, Last: list[len(list)-1].To}
	}
	switch action {
	case store.Discard:
		return g.changeHistory(ctx, store.HistoryChange{Discarded: spans, DiscardedAt: storedTime(time.Now())})
	case store.Replay:
		return g.changeHistory(ctx, store.HistoryChange{Replayed: spans})
	}
	return nil
}

// noteFilterChange notes the events that the group has passed, if its new filter selects some that the old one did not.
func (g *Group) noteFilterChange(ctx context.Context, before, after *Filter) error {
	if reflect.DeepEqual(before, after) || before.covers(after) {
		return nil
	}
	info, err := g.readInfo(ctx)
	skipped := make(map[int]store.Span)
	for partition := range info.Partitions {
		if cursor := cursorOf(&info.Partitions[partition]); cursor > 0 {
			skipped[partition] = store.Span{First: 1, Last: cursor}
		}
	}
	if len(skipped) > 0 {
		err = g.changeHistory(ctx, store.HistoryChange{Skipped: skipped})
	}
	return markAmbiguous(err, true)
}
