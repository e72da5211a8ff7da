package storeparts

import (
	"context"

	"github.com/rheo-go/rheo/internal/changes"
)

// FindRole returns the role of the caller that changes settings, which is either a program or an operator. A store needs
// it only to forward the call to another process.
func FindRole(ctx context.Context) string { return changes.FindRole(ctx) }

// WithRole adds the result of [FindRole] to the context in the process that receives the forwarded call.
func WithRole(ctx context.Context, role string) context.Context { return changes.WithRole(ctx, role) }
