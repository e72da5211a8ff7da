package storeparts

import (
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A trim request can be out of date by the time it arrives, for example if an operator has just rewound a group to
// the beginning. This file lets a store shorten such a request. The store must lock out seeks, replays, new groups and
// settings changes from this check until the events have been removed.

// GroupCursor is the last event that a group has reached in a partition.
type GroupCursor struct {
	Partition int
	Sequence  int64
	Idle      time.Duration // as in [rheo.GroupInfo]
}

// MustLimitTrim reports whether a request needs to be checked by [LimitTrim]. If not, the store can avoid reading the
// settings and cursors.
func MustLimitTrim(r store.TrimRequest) bool { return r.Retention != store.Retention{} }

// IsAbandoned reports whether a group has been without a consumer for so long that trims ignore it.
func IsAbandoned(r store.Retention, idle time.Duration) bool {
	return r.AbandonedAfter > 0 && idle > r.AbandonedAfter
}

// LimitTrim returns the part of a request that the current settings and cursors allow; see [store.TrimRequest].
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
