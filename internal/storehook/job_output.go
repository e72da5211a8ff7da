package storehook

import (
	"context"
	"sync/atomic"
)

// JobOutput is what a job's handler has passed to jobs.SetResult and jobs.SetProgress. Package rheotest watches it, so that
// a test needs no table.
type JobOutput struct{ Result, Progress atomic.Pointer[string] }

type jobOutputKey struct{}

// WatchJobOutput returns a context for a handler, and the output that the handler will fill in.
func WatchJobOutput(ctx context.Context) (context.Context, *JobOutput) {
	output := new(JobOutput)
	return context.WithValue(ctx, jobOutputKey{}, output), output
}

// FindJobOutput returns the output from [WatchJobOutput], or nil.
func FindJobOutput(ctx context.Context) *JobOutput {
	output, _ := ctx.Value(jobOutputKey{}).(*JobOutput)
	return output
}
