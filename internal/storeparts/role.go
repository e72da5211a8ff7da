package storeparts

import (
	"context"

	"github.com/rheo-go/rheo/internal/changes"
)

// FindRole returns whether a program or an operator calls EnsureGroup, for a store that sends the call to another
// process.
func FindRole(ctx context.Context) string { return changes.FindRole(ctx) }

// WithRole adds the result of [FindRole] to the context in that process.
func WithRole(ctx context.Context, role string) context.Context { return changes.WithRole(ctx, role) }
