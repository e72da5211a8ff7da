package store

import "context"

// A limit of 500 events does not bound the memory of a page: with payloads of 1 MiB, it would be 500 MiB. So pages also
// have a limit in bytes.

// MaxPageBytes limits a page of Query: it ends with the event that makes the payloads, keys and metadata of all so large. It has at least
// two events, if there are so many. See storekit.PageSize.
const MaxPageBytes = 8 << 20

type shortPageKey struct{}

// AllowShortPage marks a call of Read whose result may end at [MaxPageBytes], like a page of Query. It also needs no events that Trim has
// removed. A store may ignore the mark.
func AllowShortPage(ctx context.Context) context.Context {
	return context.WithValue(ctx, shortPageKey{}, true)
}

// AllowsShortPage reports whether ctx comes from [AllowShortPage].
func AllowsShortPage(ctx context.Context) bool { return ctx.Value(shortPageKey{}) != nil }
