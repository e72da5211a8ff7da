package changes

import "context"

// The client passes the start of a new group to package settings, which writes it into the history of the group. A
// trace then knows that the group has never had the earlier events.

type startKey struct{}

// WithStart returns a context for EnsureGroup of a store. If the call creates the group, its document then has the sequences after which it begins.
func WithStart(ctx context.Context, after []int64) context.Context {
	return context.WithValue(ctx, startKey{}, after)
}

// FindStart returns what [WithStart] has added.
func FindStart(ctx context.Context) (after []int64, ok bool) {
	after, ok = ctx.Value(startKey{}).([]int64)
	return after, ok
}
