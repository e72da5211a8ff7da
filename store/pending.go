package store

import "context"

type pendingKey struct{}

// AllowPending marks a call that need not show the events of transactions that have just committed. A store that gives these events their
// sequences after the commit can then answer without waiting for a backlog. Other stores ignore the mark.
func AllowPending(ctx context.Context) context.Context {
	return context.WithValue(ctx, pendingKey{}, true)
}

// AllowsPending reports whether ctx comes from [AllowPending].
func AllowsPending(ctx context.Context) bool { return ctx.Value(pendingKey{}) != nil }
