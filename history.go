package rheo

import (
	"context"
	"reflect"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/store"
)

// This file maintains a group's store.History, which tells a trace that an event may have been skipped or discarded.
// The history may list too many events but never too few, even after a crash. A seek or repair therefore records its
// events before it acts, and a seek clears the records of reopened events only afterwards. A widened filter is recorded
// twice: before it is stored, because a retried call would see no change, and afterwards, to cover the events that the
// group skipped in between.

// changeHistory does nothing if the store keeps no history.
func (g *Group) changeHistory(ctx context.Context, change store.HistoryChange) error {
	return g.stream.client.store.ChangeHistory(ctx, g.stream.name, g.name, change)
}

// noteRepair records discarded, redriven and replayed events. Call it before each batch of a repair.
func (g *Group) noteRepair(ctx context.Context, action store.RepairAction, ranges map[int][]store.Range) error {
	spans := make(map[int]store.Span, len(ranges))
	for partition, list := range ranges {
		spans[partition] = store.Span{First: list[0].From, Last: list[len(list)-1].To}
	}
	switch action {
	case store.Discard:
		return g.changeHistory(ctx, store.HistoryChange{Discarded: spans, DiscardedAt: storedTime(time.Now())})
	case store.Redrive:
		return g.noteRedriven(ctx, ranges)
	case store.Replay:
		return g.changeHistory(ctx, store.HistoryChange{Replayed: spans})
	}
	return nil
}

// noteWantedFilter records the events that the stored filter may have skipped, before a wider filter replaces it. The
// record stays correct even if the store ends up keeping the old filter.
func (g *Group) noteWantedFilter(ctx context.Context, info *GroupInfo, wanted *GroupConfig) error {
	if wanted.Filter.isEmpty() || !selectsMore(&info.Config.Filter, &wanted.Filter) {
		return nil
	}
	return g.noteMaybeSkipped(ctx, info, &info.Config.Filter)
}

// noteFilterChange records the group's progress after a change of its filter. If the new filter selects more, it also
// records the events that the old one may have skipped, and only a failure to do that is an error.
func (g *Group) noteFilterChange(ctx context.Context, before, after *Filter) error {
	info, err := g.readInfo(ctx)
	if err == nil {
		defer g.completeFilterChange(ctx, &info)
	}
	if !selectsMore(before, after) {
		return nil
	}
	if err == nil {
		err = g.noteMaybeSkipped(ctx, &info, before)
	}
	return markAmbiguous(err, true)
}

func selectsMore(before, after *Filter) bool {
	return !reflect.DeepEqual(before, after) && !before.covers(after)
}

// noteMaybeSkipped records that the filter may have made the group skip events up to its current cursors.
func (g *Group) noteMaybeSkipped(ctx context.Context, info *GroupInfo, filter *Filter) error {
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
		if !isInSpans(spans, offset{e.Partition, e.Sequence}) {
			continue
		}
		filter := decodeFilter(cause)
		if filter == nil || e.Payload == nil { // a trimmed event has no payload, and can't be checked
			return true
		}
		where, err := filter.parse()
		if err != nil || !meetsAll(where, e) {
			return true
		}
	}
	return false
}
