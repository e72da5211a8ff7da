package store

import "context"

// Pages need a byte limit as well as an event limit, because 500 events with 1 MiB payloads would take 500 MiB.

// MaxPageBytes limits the size of a Query page. A page ends with the event that brings the total size of the page's
// payloads, keys and metadata to this limit. However, a page always contains at least two events if that many match.
const MaxPageBytes = 8 << 20

type shortPageKey struct{}

// AllowShortPage returns a context that allows Read to stop at [MaxPageBytes], like Query, and to omit trimmed
// events. A store may ignore it.
func AllowShortPage(ctx context.Context) context.Context {
	return context.WithValue(ctx, shortPageKey{}, true)
}

// AllowsShortPage reports whether ctx comes from [AllowShortPage].
func AllowsShortPage(ctx context.Context) bool { return ctx.Value(shortPageKey{}) != nil }
