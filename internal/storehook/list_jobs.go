package storehook

import "context"

// ListJobs gives package rheotest the rows of a queue, ordered by their due time. A variable can't hold a generic function,
// so the queue is a *jobs.Table[X], and tx is a *X, or nil for the store's own connections.
type ListJobs[Job any] func(ctx context.Context, queue, tx any) ([]Job, error)

// RegisteredByJobs holds the [ListJobs] that package jobs has filled in.
var RegisteredByJobs any
