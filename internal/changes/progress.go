package changes

import "context"

// Progress is where a group was just before a call that may change its filter. The fields have the same meaning as in
// [FilterChange].
type Progress struct {
	Frontier []int64
	Cursor   []int64
	// LogEnd is each partition's last sequence number before the call, in case that creates the group.
	LogEnd []int64 `json:",omitzero"`
}

type progressKey struct{}

// WithProgress returns a context that makes EnsureGroup record the progress along with a change of the filter.
func WithProgress(ctx context.Context, progress Progress) context.Context {
	return context.WithValue(ctx, progressKey{}, progress)
}

// FindProgress returns the progress set by [WithProgress], or the zero value.
func FindProgress(ctx context.Context) Progress {
	progress, _ := ctx.Value(progressKey{}).(Progress)
	return progress
}
