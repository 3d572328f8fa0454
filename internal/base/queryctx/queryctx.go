package queryctx

import "context"

type key struct{}

// With returns a context for the read of a query.
func With(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, key{}) }

// Has reports whether ctx comes from With.
func Has(ctx context.Context) bool { return ctx.Value(key{}) != nil }
