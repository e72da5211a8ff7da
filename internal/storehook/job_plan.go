package storehook

import "context"

// A JobCheck decides whether a plan of package jobs includes a job that its filter has selected. The version changes
// with every change to the job.
type JobCheck func(id string, version int64) bool

type jobCheckKey struct{}

// WithJobCheck makes PlanCancel and PlanRetry call check for each job, and leave out those for which it returns false.
func WithJobCheck(ctx context.Context, check JobCheck) context.Context {
	return context.WithValue(ctx, jobCheckKey{}, check)
}

// PassesJobCheck returns true if ctx has no check.
func PassesJobCheck(ctx context.Context, id string, version int64) bool {
	check, ok := ctx.Value(jobCheckKey{}).(JobCheck)
	return !ok || check(id, version)
}
