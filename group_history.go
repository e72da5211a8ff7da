package rheo

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/skipped"
	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store"
)

// This file maintains a group's store.History, which tells a trace that an event may have been skipped or discarded,
// and tells group_skipped.go when the filter had lost something.
//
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
		info, err := g.readInfo(store.AllowPending(ctx))
		if err != nil {
			return err
		}
		return g.noteRedriven(ctx, &info, ranges)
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
		if cursor := info.Partitions[partition].Cursor(); cursor > 0 {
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
		if !skipped.IsInSpans(spans, e.Partition, e.Sequence) {
			continue
		}
		filter, ok := changes.DecodeFilter[Filter](cause)
		if !ok || e.Payload == nil { // a trimmed event has no payload, and can't be checked
			return true
		}
		where, err := filter.parse()
		if err != nil || !meetsAll(where, e) {
			return true
		}
	}
	return false
}

// The store records each change of a group's filter, but only the client can say where the group was at the time.
// Because consumers keep fetching, it reads the group's progress both before and after the change. The events in between
// may have met either filter.

// readProgressBefore returns the progress to record if storing wanted changes the filter of the group that info describes.
func (g *Group) readProgressBefore(ctx context.Context, info *GroupInfo, wanted *GroupConfig) changes.Progress {
	progress := changes.Progress{Frontier: listCursors(info), Cursor: listCursors(info)}
	replacesFilter := wanted.Revision == 0 || wanted.Revision > info.Config.Revision
	if !replacesFilter || wanted.Filter.isEmpty() {
		return progress
	}
	next := g.keepTypes(&info.Config.Filter, wanted.Filter)
	if !next.covers(&info.Config.Filter) {
		progress.Frontier = g.findOldestExcluded(ctx, info, &next)
		return progress
	}
	// The filter only widens, unless another process changes it first.
	for partition := range info.Partitions {
		progress.Frontier[partition] = info.Partitions[partition].Frontier
	}
	return progress
}

// findOldestExcluded returns the position just before the oldest unfinished event that the filter excludes. Because a
// process is waiting to start, it reads only a sample of the pending events, and assumes that the others are excluded.
func (g *Group) findOldestExcluded(ctx context.Context, info *GroupInfo, filter *Filter) []int64 {
	const sample = 1000
	where, _ := filter.parse()
	limited, cancel := limitExtraWork(ctx)
	defer cancel()
	if !slices.ContainsFunc(where, isOnPayload) {
		limited = storehook.AllowOmittedPayloads(limited)
	}
	position := listCursors(info)
	left := sample
	var last offset
	for event, err := range g.pendingEvents(limited) {
		if err != nil || left == 0 || event.Partition >= len(position) {
			for partition := last.partition; partition < len(position); partition++ {
				position[partition] = min(position[partition], info.Partitions[partition].Frontier)
			}
			break
		}
		left--
		last = offset{event.Partition, event.Sequence}
		if !meetsAll(where, &event.Event) {
			position[event.Partition] = min(position[event.Partition], event.Sequence-1)
		}
	}
	return position
}

// limitExtraWork returns a context for work that EnsureGroup can do without. It leaves most of the caller's time for
// the rest of the call.
func limitExtraWork(ctx context.Context) (context.Context, context.CancelFunc) {
	longest := time.Second
	if deadline, ok := ctx.Deadline(); ok {
		longest = min(longest, time.Until(deadline)/4)
	}
	return context.WithTimeout(store.AllowPending(ctx), longest)
}

func listCursors(info *GroupInfo) []int64 {
	cursors := make([]int64, len(info.Partitions))
	for partition := range info.Partitions {
		cursors[partition] = info.Partitions[partition].Cursor()
	}
	return cursors
}

// completeFilterChange records the group's progress after the changes of its filter that info lists, and warns if the
// last of them has brought back skipped events. It does nothing if that progress is already recorded. If it fails, the
// next call of EnsureGroup tries again, and until then more events count as possibly handled.
func (g *Group) completeFilterChange(ctx context.Context, info *GroupInfo) {
	filters := changes.ListFilters(&info.History)
	isIncomplete := func(c changes.FilterChange) bool { return c.IsRecorded() && len(c.Reached) == 0 }
	if !g.stream.client.store.keepsHistory() || !slices.ContainsFunc(filters, isIncomplete) {
		return
	}
	// Read the progress again, because a store may have read it before the settings.
	later, err := g.readInfo(store.AllowPending(ctx))
	if err != nil || later.ID != info.ID {
		return
	}
	change := store.HistoryChange{Reached: listCursors(&later), LastFilter: filters[len(filters)-1].Number}
	if err := g.changeHistory(ctx, change); err != nil {
		return
	}
	g.warnOfSkipped(ctx, change.LastFilter)
}

// noteRedriven records which of the dead letters in the ranges the filter excludes, because the group may skip those
// once they are redriven. Call it before each batch of a redrive.
func (g *Group) noteRedriven(ctx context.Context, info *GroupInfo, ranges map[int][]store.Range) error {
	filters := parseFilterChanges(info)
	if !skipped.HasLoss(filters) {
		return nil
	}
	where := filters[len(filters)-1].Where
	var excluded map[int]store.Span
	for partition, list := range ranges {
		first := offset{partition, list[0].From}
		last := offset{partition, list[len(list)-1].To}
		for letter, err := range g.deadLettersBetween(ctx, first, last) {
			if err != nil {
				return err
			}
			contains := func(r store.Range) bool { return r.From <= letter.Sequence && letter.Sequence <= r.To }
			if !meetsAll(where, &letter.Event) && slices.ContainsFunc(list, contains) {
				excluded = changes.WidenSpans(excluded, map[int]store.Span{partition: {First: letter.Sequence, Last: letter.Sequence}})
			}
		}
	}
	if len(excluded) == 0 {
		return nil
	}
	return g.changeHistory(ctx, store.HistoryChange{Reopened: excluded})
}

// describeSeek returns the change of the history after a seek of the group that info describes. The events that the seek
// has passed or reopened matter only while the filter has lost something.
func describeSeek(info *GroupInfo, after []int64) store.HistoryChange {
	change := store.HistoryChange{RestartedAfter: after, HadProgress: hasProgressed(info)}
	if !skipped.HasLoss(parseFilterChanges(info)) || len(info.Partitions) != len(after) {
		return change
	}
	for partition, cursor := range listCursors(info) {
		target := after[partition]
		switch {
		case cursor < target:
			change.Passed = changes.WidenSpans(change.Passed, map[int]store.Span{partition: {First: cursor + 1, Last: target}})
		case cursor > target:
			change.Reopened = changes.WidenSpans(change.Reopened, map[int]store.Span{partition: {First: target + 1, Last: cursor}})
		}
	}
	return change
}

// parseFilterChanges returns nil if this release cannot parse one of the group's filters.
func parseFilterChanges(info *GroupInfo) []skipped.Change {
	var parsed []skipped.Change
	for _, change := range changes.ListFilters(&info.History) {
		filter, ok := changes.DecodeFilter[Filter](change.Filter)
		if !ok {
			return nil
		}
		where, err := filter.parse()
		if err != nil {
			return nil
		}
		parsed = append(parsed, skipped.Change{FilterChange: change, Where: where})
	}
	return parsed
}
