package changes

import "context"

type startKey struct{}

// WithStart returns a context that makes EnsureGroup record, in a new group's history, the sequence numbers after which
// the group starts. This tells an event trace that the group never received the earlier events.
func WithStart(ctx context.Context, after []int64) context.Context {
	return context.WithValue(ctx, startKey{}, after)
}

// FindStart returns the sequence numbers set by [WithStart].
func FindStart(ctx context.Context) (after []int64, ok bool) {
	after, ok = ctx.Value(startKey{}).([]int64)
	return after, ok
}
