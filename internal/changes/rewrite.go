package changes

import "context"

type rewriteKey struct{}

// WithRewrite is for the conformance suite, which has to act as another release on any store. With this context, EnsureStream and
// EnsureGroup pass the stored document to rewrite, and store what it returns.
func WithRewrite(ctx context.Context, rewrite func(document string) string) context.Context {
	return context.WithValue(ctx, rewriteKey{}, rewrite)
}

// FindRewrite returns the function that [WithRewrite] has added, or nil.
func FindRewrite(ctx context.Context) func(document string) string {
	rewrite, _ := ctx.Value(rewriteKey{}).(func(string) string)
	return rewrite
}
