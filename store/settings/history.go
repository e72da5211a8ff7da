package settings

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/store"
)

// A group's document contains its [store.History], which lets an event trace distinguish events that were handled from
// those that were skipped or discarded. filter_history.go maintains its list of filters.

// WithStart returns a context that makes [NewGroup] record the sequence numbers after which the group starts. The
// client already does this, so a store needs it only for calls forwarded from another process.
func WithStart(ctx context.Context, after []int64) context.Context {
	return changes.WithStart(ctx, after)
}

// newHistory returns the history for a new group. The history counts as complete only if the client has passed the
// group's start position in ctx.
func newHistory(ctx context.Context, filter *rheo.Filter) store.History {
	start, isKnown := changes.FindStart(ctx)
	if !slices.ContainsFunc(start, func(sequence int64) bool { return sequence > 0 }) {
		start = nil
	}
	history := store.History{IsComplete: isKnown, Start: start}
	if isKnown {
		history.Filters = encodeFilters(fitFilters([]changes.FilterChange{{Filter: encodeFilter(filter)}}))
	}
	return history
}

// listEarlierErasures records that a new group can't have handled the events that are already erased.
func listEarlierErasures(ctx context.Context) map[int]store.Erasures {
	erasures := make(map[int]store.Erasures)
	for partition, last := range changes.FindProgress(ctx).LogEnd {
		if last > 0 {
			erasures[partition] = store.Erasures{Known: last}
		}
	}
	return erasures
}

// ChangeHistory returns the edit for [store.HistoryKeeper.ChangeHistory]. It is not recorded as a configuration change.
func ChangeHistory(change store.HistoryChange) GroupEdit {
	return func(g Group) (Group, error) {
		h := cloneHistory(g.History)
		skips := changes.ListSkips(&h)
		skips[change.Filter] = changes.WidenSpans(skips[change.Filter], change.Skipped)
		h.Discarded = changes.WidenSpans(h.Discarded, change.Discarded)
		if change.DiscardedAt.After(h.DiscardedAt) {
			h.DiscardedAt = change.DiscardedAt.UTC()
		}
		for partition, start := range h.Start {
			if span, ok := change.Replayed[partition]; ok && span.First <= start {
				beforeStart := map[int]store.Span{partition: {First: span.First, Last: start}}
				skips[changes.AnyEvent] = changes.WidenSpans(skips[changes.AnyEvent], beforeStart)
				h.Start[partition] = span.First - 1
			}
		}
		for partition, after := range change.RestartedAfter {
			if partition < len(h.Start) {
				h.Start[partition] = min(h.Start[partition], after)
			}
			for _, spans := range skips {
				cutSpan(spans, partition, after)
			}
			cutSpan(h.Discarded, partition, after)
		}
		setSkips(&h, skips)
		changes.AddErasures(&h, change.Erasures)
		h.UsesInbox = h.UsesInbox || change.UsesInbox
		h.HadProgress = h.HadProgress || change.HadProgress
		filters := g.editFilters(&change)
		if !reflect.DeepEqual(filters, changes.ListFilters(&h)) { // the database may have reformatted the JSON
			h.Filters = encodeFilters(filters)
		}
		if reflect.DeepEqual(h, g.History) {
			return g, nil
		}
		g.History = h
		return g.encode()
	}
}

// setSkips stores the skipped spans along with the filter that skipped each. Because some stores read the whole
// document on every fetch, it forgets the oldest filters if there is no room for them, which makes a trace less certain
// but never wrong.
func setSkips(h *store.History, skips map[string]map[int]store.Span) {
	const maxBytes = 4096
	maps.DeleteFunc(skips, func(_ string, spans map[int]store.Span) bool { return len(spans) == 0 })
	h.Skipped = nil
	h.SkippedBy = nil
	for _, spans := range skips {
		h.Skipped = changes.WidenSpans(h.Skipped, spans)
	}
	filters := slices.DeleteFunc(slices.Collect(maps.Keys(skips)), func(cause string) bool { return cause == changes.AnyEvent })
	slices.SortFunc(filters, func(a, b string) int {
		return cmp.Or(cmp.Compare(sumEnds(skips[a]), sumEnds(skips[b])), cmp.Compare(a, b))
	})
	for _, oldest := range filters {
		if len(rheo.JSON(skips)) <= maxBytes {
			h.SkippedBy = skips
			return
		}
		skips[changes.AnyEvent] = changes.WidenSpans(skips[changes.AnyEvent], skips[oldest])
		delete(skips, oldest)
	}
}

func sumEnds(spans map[int]store.Span) (sum int64) {
	for _, span := range spans {
		sum += span.Last
	}
	return sum
}

func cutSpan(spans map[int]store.Span, partition int, last int64) {
	span, ok := spans[partition]
	if !ok || span.First > last {
		delete(spans, partition)
		return
	}
	spans[partition] = store.Span{First: span.First, Last: min(span.Last, last)}
}

func cloneHistory(h store.History) store.History {
	h.Start = slices.Clone(h.Start)
	h.Skipped = maps.Clone(h.Skipped)
	h.SkippedBy = maps.Clone(h.SkippedBy)
	for cause, spans := range h.SkippedBy {
		h.SkippedBy[cause] = maps.Clone(spans)
	}
	h.Discarded = maps.Clone(h.Discarded)
	h.Erasures = maps.Clone(h.Erasures)
	return h
}
