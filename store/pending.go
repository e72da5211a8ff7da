package store

import "context"

// On PostgreSQL and MySQL, an event that your transaction appends is first staged: it waits in the table rheo_pending,
// and gets its sequence after the commit. A read normally moves all staged events into the log first, so that you see
// your own writes. A call that only watches, such as a metrics scrape, can skip that with AllowPending.
//
// Here "pending" comes from the name of that table. It has nothing to do with PendingEvent, which is an unfinished
// delivery.

type pendingKey struct{}

// AllowPending returns a context that allows a call to omit events from transactions that have only just committed.
// A store that assigns sequence numbers after the commit can then respond without first working through that
// backlog. Other stores ignore it.
func AllowPending(ctx context.Context) context.Context {
	return context.WithValue(ctx, pendingKey{}, true)
}

// AllowsPending reports whether ctx comes from [AllowPending].
func AllowsPending(ctx context.Context) bool { return ctx.Value(pendingKey{}) != nil }
