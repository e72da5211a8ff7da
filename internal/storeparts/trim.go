package storeparts

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A client plans a trim through event 900, because its group has reached event 1,000. Then an operator seeks to the
// beginning, and the request arrives. This file has the rules by which a store cuts such a request short. The store
// must keep seeks, replays, new groups and new settings out from this check until the events are removed.

// GroupCursor is the last event that a group has reached in a partition.
type GroupCursor struct {
	Partition int
	Sequence  int64
	Idle      time.Duration // as in [rheo.GroupInfo]
}

// MustLimitTrim reports whether a request has conditions. If not, the store need not read the arguments of [LimitTrim].
func MustLimitTrim(r store.TrimRequest) bool { return r.Retention != store.Retention{} }

// IsAbandoned reports whether a trim ignores a group that has had no consumer for so long.
func IsAbandoned(r store.Retention, idle time.Duration) bool {
	return r.AbandonedAfter > 0 && idle > r.AbandonedAfter
}

// LimitTrim returns the part of a request that the present settings and cursors allow; see [store.TrimRequest].
func LimitTrim(r store.TrimRequest, config rheo.StreamConfig, cursors []GroupCursor) store.TrimRequest {
	if !MustLimitTrim(r) {
		return r
	}
	r.Through = slices.Clone(r.Through)
	present := store.Retention{MaxAge: config.MaxAge, MaxEvents: config.MaxEvents, AbandonedAfter: config.AbandonedAfter}
	if present != r.Retention {
		clear(r.Through)
	}
	for _, c := range cursors {
		if c.Partition < len(r.Through) && !IsAbandoned(r.Retention, c.Idle) {
			r.Through[c.Partition] = min(r.Through[c.Partition], c.Sequence)
		}
	}
	return r
}
