package storeparts

import (
	"context"

	"github.com/rheo-go/rheo/internal/changes"
)

// Progress is where a group was just before a call of EnsureGroup. A store needs it only to forward the call to another
// process.
type Progress = changes.Progress

// FindProgress returns the progress that EnsureGroup's caller has passed, or the zero value.
func FindProgress(ctx context.Context) Progress { return changes.FindProgress(ctx) }

// WithProgress adds the result of [FindProgress] to the context in the process that receives the forwarded call.
func WithProgress(ctx context.Context, progress Progress) context.Context {
	return changes.WithProgress(ctx, progress)
}
