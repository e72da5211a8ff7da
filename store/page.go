package store

import "context"

// A limit of 500 events does not bound the memory of a page: with payloads of 1 MiB, it would be 500 MiB. So pages also
// have a limit in bytes.

// MaxPageBytes limits the size of a Query page. A page ends with the event that brings the total size of the page's
// payloads, keys and metadata to this limit. However, a page always contains at least two events if that many match.
// See storekit.PageSize.
const MaxPageBytes = 8 << 20

type shortPageKey struct{}

// AllowShortPage returns a context that allows Read to stop at [MaxPageBytes], like Query, and to omit trimmed
// events. A store may ignore it.
func AllowShortPage(ctx context.Context) context.Context {
	return context.WithValue(ctx, shortPageKey{}, true)
}

// AllowsShortPage reports whether ctx comes from [AllowShortPage].
func AllowsShortPage(ctx context.Context) bool { return ctx.Value(shortPageKey{}) != nil }
