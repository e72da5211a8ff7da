package storehook

import "context"

// Package rheo sets this mark in group_wait_poll.go, and pgstore reads it. A store may ignore the mark, which only makes the
// wait longer.

type awaitedKey struct{}

// MarkAwaited marks a call to Store.Groups whose caller is waiting for events that the groups have not reached yet. A
// store that normally lets groups sleep through events that their filters exclude should wake those groups.
func MarkAwaited(ctx context.Context) context.Context {
	return context.WithValue(ctx, awaitedKey{}, true)
}

// IsAwaited reports whether ctx was marked by [MarkAwaited].
func IsAwaited(ctx context.Context) bool { return ctx.Value(awaitedKey{}) != nil }
