package storehook

import "context"

// wait_poll.go of package rheo sets this mark, and pgstore reads it. A store that ignores it only makes the wait
// longer.

type awaitedKey struct{}

// MarkAwaited marks a call of Store.Groups whose caller waits for events that the groups have not reached. A store that
// lets groups pass unwanted events late should then wake them.
func MarkAwaited(ctx context.Context) context.Context {
	return context.WithValue(ctx, awaitedKey{}, true)
}

// IsAwaited reports whether ctx comes from [MarkAwaited].
func IsAwaited(ctx context.Context) bool { return ctx.Value(awaitedKey{}) != nil }
