package storeparts

import (
	"context"
	"math"
	"slices"

	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store"
)

// ChooseReplyLimit returns the size in bytes at which a server should stop sending a fetch's events. It adds a margin
// because servers measure events in their own format, and would otherwise often truncate a fetch that just fits.
func ChooseReplyLimit(maxBytes int) int64 {
	if maxBytes <= 0 || maxBytes > math.MaxInt/2 {
		return math.MaxInt64
	}
	return int64(maxBytes + maxBytes/8)
}

// MayOmitPayloads reports whether the caller of Store.Read ignores payloads, in which case the store may return
// arbitrary bytes instead of downloading them, and may include erased events.
func MayOmitPayloads(ctx context.Context) bool { return storehook.MayOmitPayloads(ctx) }

// NeedsPayload reports whether a fetch has to read payloads to apply a filter.
func NeedsPayload(where []store.Predicate) bool {
	return slices.ContainsFunc(where, func(p store.Predicate) bool { return p.Field == "payload" })
}
