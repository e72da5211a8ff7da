package changes

import "context"

// The roles in which a client can change settings. They are stored, and are the values of rheo.GroupInfo.FilterSetBy.
const (
	Program  = "program"
	Operator = "operator"
)

type roleKey struct{}

// WithRole returns a context for EnsureGroup of a store. If the call sets the filter, the document records the role.
func WithRole(ctx context.Context, role string) context.Context {
	return context.WithValue(ctx, roleKey{}, role)
}

// FindRole returns what [WithRole] has added, or "".
func FindRole(ctx context.Context) string {
	role, _ := ctx.Value(roleKey{}).(string)
	return role
}
