package changes

import (
	"maps"

	"github.com/rheo-go/rheo/store"
)

// AnyEvent is the key in [store.History].SkippedBy for spans that a seek, or a filter that is no longer known, may have
// skipped.
const AnyEvent = ""

// ListSkips returns a copy of the history's SkippedBy. If an earlier release has since changed Skipped, the causes are
// unknown, and the result has all of Skipped under [AnyEvent].
func ListSkips(h *store.History) map[string]map[int]store.Span {
	skips := make(map[string]map[int]store.Span)
	var all map[int]store.Span
	for cause, spans := range h.SkippedBy {
		skips[cause] = maps.Clone(spans)
		all = WidenSpans(all, spans)
	}
	if !maps.Equal(all, h.Skipped) {
		clear(skips)
		skips[AnyEvent] = maps.Clone(h.Skipped)
	}
	return skips
}

// WidenSpans extends each partition's span to include the added one. Like append, it may modify its first argument.
func WidenSpans(spans, added map[int]store.Span) map[int]store.Span {
	for partition, span := range added {
		if spans == nil {
			spans = make(map[int]store.Span)
		}
		if old, ok := spans[partition]; ok {
			span = store.Span{First: min(old.First, span.First), Last: max(old.Last, span.Last)}
		}
		spans[partition] = span
	}
	return spans
}
