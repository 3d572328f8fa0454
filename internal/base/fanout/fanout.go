package fanout

import "context"

type key struct{}

// With returns a context for so many concurrent calls of one caller. A single call gets no mark.
func With(ctx context.Context, calls int) context.Context {
	if calls <= 1 {
		return ctx
	}
	return context.WithValue(ctx, key{}, key{})
}

// Has reports whether ctx has the mark.
func Has(ctx context.Context) bool { return ctx.Value(key{}) != nil }
