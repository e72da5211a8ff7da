package storeparts

import (
	"context"
	"math"
	"slices"

	"github.com/rheo-go/rheo/internal/storehook"
	"github.com/rheo-go/rheo/store"
)

// ChooseReplyLimit returns after how many bytes a server should stop sending the events of a fetch. A server measures
// events in its own format. So the limit has a margin, or a fetch that just fits would often lack its last events.
func ChooseReplyLimit(maxBytes int) int64 {
	if maxBytes <= 0 || maxBytes > math.MaxInt/2 {
		return math.MaxInt64
	}
	return int64(maxBytes + maxBytes/8)
}

// MayOmitPayloads reports whether the caller of Store.Read ignores payloads, so that the store need not download them.
// The store may then return any bytes in place of a payload, and may include erased events.
func MayOmitPayloads(ctx context.Context) bool { return storehook.MayOmitPayloads(ctx) }

// NeedsPayload reports whether a filter looks at payloads. Otherwise a fetch need not read them to apply it.
func NeedsPayload(where []store.Predicate) bool {
	return slices.ContainsFunc(where, func(p store.Predicate) bool { return p.Field == "payload" })
}
