package store

import "context"

// On PostgreSQL and MySQL, an event appended in your transaction is staged in the rheo_pending table, and gets its
// sequence number after the commit. A read normally sequences all staged events first, so that you see your own writes.
// Monitoring calls, such as a metrics scrape, can skip that step with AllowPending.
//
// The name comes from that table and is unrelated to PendingEvent, which is an unfinished delivery.

type pendingKey struct{}

// AllowPending returns a context that allows a call to omit events from transactions that have only just committed.
// A store that assigns sequence numbers after the commit can then respond without first working through that
// backlog. Other stores ignore it.
func AllowPending(ctx context.Context) context.Context {
	return context.WithValue(ctx, pendingKey{}, true)
}

// AllowsPending reports whether ctx comes from [AllowPending].
func AllowsPending(ctx context.Context) bool { return ctx.Value(pendingKey{}) != nil }
