package changes

import "context"

type rewriteKey struct{}

// WithRewrite returns a context that makes EnsureStream and EnsureGroup pass the stored document to rewrite and store
// the result. The conformance suite uses it to imitate another release's writes on any store.
func WithRewrite(ctx context.Context, rewrite func(document string) string) context.Context {
	return context.WithValue(ctx, rewriteKey{}, rewrite)
}

// FindRewrite returns the function set by [WithRewrite], or nil.
func FindRewrite(ctx context.Context) func(document string) string {
	rewrite, _ := ctx.Value(rewriteKey{}).(func(string) string)
	return rewrite
}
