package changes

import "context"

// The client passes a new group's start position to package settings, which records it in the group's history. This is
// how an event trace knows that the group never received the earlier events.

type startKey struct{}

// WithStart returns a context to pass to a store's EnsureGroup. If that call creates the group, the group's document
// records the sequence numbers after which the group starts.
func WithStart(ctx context.Context, after []int64) context.Context {
	return context.WithValue(ctx, startKey{}, after)
}

// FindStart returns the sequence numbers set by [WithStart].
func FindStart(ctx context.Context) (after []int64, ok bool) {
	after, ok = ctx.Value(startKey{}).([]int64)
	return after, ok
}
