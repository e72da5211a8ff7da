package rheo

import (
	"context"
	"reflect"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/store"
)

// This file keeps the store.History of a group, from which a trace learns that an event may have been skipped or
// discarded. The history may name too many events, but never too few. So a seek or a repair notes its events first,
// and a seek clears what it has opened again afterwards. A wider filter is noted before it is stored, because a
// repeated call sees no change, and again afterwards, for the events that the group has passed in between.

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

// noteWantedFilter is noteFilterChange for a configuration that is not stored yet. The note is true even if the store
// then keeps its filter.
func (g *Group) noteWantedFilter(ctx context.Context, info *GroupInfo, wanted *GroupConfig) error {
	if wanted.Filter.isEmpty() || !selectsMore(&info.Config.Filter, &wanted.Filter) {
		return nil
	}
	return g.notePassed(ctx, info, &info.Config.Filter)
}

// noteFilterChange notes the events that the group has passed, if its new filter selects some that the old one did not.
func (g *Group) noteFilterChange(ctx context.Context, before, after *Filter) error {
	if !selectsMore(before, after) {
		return nil
	}
	info, err := g.readInfo(ctx)
	if err == nil {
		err = g.notePassed(ctx, &info, before)
	}
	return markAmbiguous(err, true)
}

func selectsMore(before, after *Filter) bool {
	return !reflect.DeepEqual(before, after) && !before.covers(after)
}

// notePassed notes that up to its cursors, the group may have skipped the events that the filter excludes.
func (g *Group) notePassed(ctx context.Context, info *GroupInfo, filter *Filter) error {
	skipped := make(map[int]store.Span)
	for partition := range info.Partitions {
		if cursor := cursorOf(&info.Partitions[partition]); cursor > 0 {
			skipped[partition] = store.Span{First: 1, Last: cursor}
		}
	}
	if len(skipped) == 0 {
		return nil
	}
	return g.changeHistory(ctx, store.HistoryChange{Skipped: skipped, Filter: string(JSON(filter))})
}

// mayHaveSkipped reports whether a seek or an earlier filter may have kept the event from the group's handlers.
func mayHaveSkipped(history *store.History, e *Event) bool {
	for cause, spans := range changes.ListSkips(history) {
		if !isInSpans(spans, place{e.Partition, e.Sequence}) {
			continue
		}
		filter := decodeFilter(cause)
		if filter == nil || e.Payload == nil { // a filter cannot be checked against an event that retention has removed
			return true
		}
		where, err := filter.parse()
		if err != nil || !meetsAll(where, e) {
			return true
		}
	}
	return false
}
