package changes

import "context"

// The roles in which a client can change settings. These values are stored, and appear in rheo.GroupInfo.FilterSetBy.
const (
	Program  = "program"
	Operator = "operator"
)

// Lifter is the role of a call that asks for all events on behalf of a consumer without a filter. It changes only a
// filter that [IsProvisional], and is stored as Program.
const Lifter = "lifter"

// Parent is the role of a call that sets the limits that a stream inherits: the default of a job queue, or the queue's limits
// for one of its priorities.
const Parent = "parent"

type roleKey struct{}

// WithRole returns a context to pass to a store's EnsureStream or EnsureGroup. Only an operator may remove a type, or
// lower a limit without a revision. If the call sets a filter, the role is recorded in the group's document.
func WithRole(ctx context.Context, role string) context.Context {
	return context.WithValue(ctx, roleKey{}, role)
}

// FindRole returns the role set by [WithRole], or "".
func FindRole(ctx context.Context) string {
	role, _ := ctx.Value(roleKey{}).(string)
	return role
}
