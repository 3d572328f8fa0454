package s3

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/tagma-db/tagma/internal/base/advice"
)

// warningsKey is the key of a context's value with the function of WithWarnings.
type warningsKey struct{}

// WithWarnings returns a context under which the use of a bucket reports problems that do not end it,
// such as a lock that cannot be renewed or a setting that has no effect. tell may be called from
// several goroutines, and with one text more than once. Without it, warnings go to [slog.Default].
func WithWarnings(ctx context.Context, tell func(warning string)) context.Context {
	return context.WithValue(ctx, warningsKey{}, tell)
}

func warn(ctx context.Context, next, cause string, args ...any) {
	text := advice.Join(fmt.Sprintf(cause, args...), next)
	if tell, ok := ctx.Value(warningsKey{}).(func(string)); ok {
		tell(text)
	} else {
		slog.WarnContext(ctx, text)
	}
}

// warnOf reports an error that a command can do without, with its next step.
func warnOf(ctx context.Context, consequence string, err error) {
	cause, next := advice.Split(err)
	warn(ctx, next, "%s: %s", consequence, cause)
}
