package storehook

import (
	"context"
	"sync/atomic"
)

// The handler from rheo.Ignore returns nil like any other, but package jobs has to cancel the ignored job.

type ignoredKey struct{}

// WatchIgnored returns a context for a handler, and a flag that is set if the event reaches rheo.Ignore.
func WatchIgnored(ctx context.Context) (context.Context, *atomic.Bool) {
	isIgnored := new(atomic.Bool)
	return context.WithValue(ctx, ignoredKey{}, isIgnored), isIgnored
}

// NoteIgnored sets the flag from [WatchIgnored], if ctx has one.
func NoteIgnored(ctx context.Context) {
	if isIgnored, ok := ctx.Value(ignoredKey{}).(*atomic.Bool); ok {
		isIgnored.Store(true)
	}
}
