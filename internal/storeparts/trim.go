package storeparts

import (
	"context"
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

// WithNotesTimeout limits how long a trim spends on applying notes (see notes.go in package delivery).
//
// If a process dies between its commit and FinishTx, its event stays leased in the ledger until the group's next fetch,
// which may never come. A trim therefore applies the notes of leased events that have retained copies, and then checks
// those copies again. Merely reading a note isn't enough, because a concurrent settlement could still turn the event
// into a retry or a dead letter, which needs its copy.
//
// Applying a note may have to wait for a ledger. The next trim can do it just as well, so it gets at most half of the
// caller's remaining time, and its errors are ignored.
func WithNotesTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	timeout := 5 * time.Second
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, timeout)
}
