package settings

import (
	"context"
	"maps"
	"reflect"
	"slices"

	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/store"
)

// A group's document contains its [store.History], which lets an event trace distinguish events that were handled from
// those that were skipped or discarded.

// WithStart returns a context that makes [NewGroup] record the sequence numbers after which the group starts. The
// client already does this, so a store needs it only for calls forwarded from another process.
func WithStart(ctx context.Context, after []int64) context.Context {
	return changes.WithStart(ctx, after)
}

// newHistory returns the history for a new group. The history counts as complete only if the client has passed the
// group's start position in ctx.
func newHistory(ctx context.Context) store.History {
	start, isKnown := changes.FindStart(ctx)
	if !slices.ContainsFunc(start, func(sequence int64) bool { return sequence > 0 }) {
		start = nil
	}
	return store.History{IsComplete: isKnown, Start: start}
}

// ChangeHistory returns the edit for [store.HistoryKeeper.ChangeHistory]. It is not recorded as a configuration change.
func ChangeHistory(change store.HistoryChange) GroupEdit {
	return func(g Group) (Group, error) {
		h := cloneHistory(g.History)
		for partition, span := range change.Skipped {
			h.Skipped = widenSpan(h.Skipped, partition, span)
		}
		for partition, span := range change.Discarded {
			h.Discarded = widenSpan(h.Discarded, partition, span)
		}
		if change.DiscardedAt.After(h.DiscardedAt) {
			h.DiscardedAt = change.DiscardedAt.UTC()
		}
		for partition, start := range h.Start {
			if span, ok := change.Replayed[partition]; ok && span.First <= start {
				h.Skipped = widenSpan(h.Skipped, partition, store.Span{First: span.First, Last: start})
				h.Start[partition] = span.First - 1
			}
		}
		for partition, after := range change.RestartedAfter {
			if partition < len(h.Start) {
				h.Start[partition] = min(h.Start[partition], after)
			}
			cutSpan(h.Skipped, partition, after)
			cutSpan(h.Discarded, partition, after)
		}
		if reflect.DeepEqual(h, g.History) {
			return g, nil
		}
		g.History = h
		return g.encode()
	}
}

func widenSpan(spans map[int]store.Span, partition int, span store.Span) map[int]store.Span {
	if spans == nil {
		spans = make(map[int]store.Span)
	}
	if old, ok := spans[partition]; ok {
		span = store.Span{First: min(old.First, span.First), Last: max(old.Last, span.Last)}
	}
	spans[partition] = span
	return spans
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
	h.Discarded = maps.Clone(h.Discarded)
	return h
}
