package changes

import "context"

// Inheritance says which limits a stream inherits, by their names in rheo.StreamConfig.
type Inheritance struct {
	Limits []string
	// NeedsRevision keeps a program without a revision from lowering them.
	NeedsRevision bool
}

type inheritanceKey struct{}

// WithInheritance returns a context that makes EnsureStream record the inheritance, as a copy of a job queue needs it.
func WithInheritance(ctx context.Context, i *Inheritance) context.Context {
	return context.WithValue(ctx, inheritanceKey{}, i)
}

// FindInheritance returns what [WithInheritance] has set, or nil.
func FindInheritance(ctx context.Context) *Inheritance {
	i, _ := ctx.Value(inheritanceKey{}).(*Inheritance)
	return i
}
