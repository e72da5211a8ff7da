package store

import "context"

// On PostgreSQL and MySQL, an event that your transaction appends is first staged: it waits in the table rheo_pending,
// and gets its sequence after the commit. A read normally moves all staged events into the log first, so that you see
// your own writes. A call that only watches, such as a metrics scrape, can skip that with AllowPending.
//
// Here "pending" comes from the name of that table. It has nothing to do with PendingEvent, which is an unfinished
// delivery.

type pendingKey struct{}

// AllowPending marks a call that need not show the events of transactions that have just committed. A store that gives these events their
// sequences after the commit can then answer without waiting for a backlog. Other stores ignore the mark.
func AllowPending(ctx context.Context) context.Context {
	return context.WithValue(ctx, pendingKey{}, true)
}

// AllowsPending reports whether ctx comes from [AllowPending].
func AllowsPending(ctx context.Context) bool { return ctx.Value(pendingKey{}) != nil }
