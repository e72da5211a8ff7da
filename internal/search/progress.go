package search

import "context"

type progressKey struct{}

// WithProgress returns a context that makes a search call report before each step. The function may be nil.
func WithProgress(ctx context.Context, report func(searched, total int64)) context.Context {
	return context.WithValue(ctx, progressKey{}, report)
}

// ProgressOf returns the function set by [WithProgress], or nil.
func ProgressOf(ctx context.Context) func(searched, total int64) {
	report, _ := ctx.Value(progressKey{}).(func(searched, total int64))
	return report
}

func (s *Search[E]) reportProgress(ctx context.Context) {
	report := ProgressOf(ctx)
	if report != nil {
		s.done = max(s.done, s.total-s.finder.Remaining())
		report(s.done, s.total)
	}
}
