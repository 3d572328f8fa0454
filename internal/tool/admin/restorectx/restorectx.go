package restorectx

import (
	"context"
	"time"
)

type (
	noTTL   struct{}
	saveKey struct{}
	warnKey struct{}
)

// SaveFunc is told a value that was put since a backup, and when its lease ends. That time is zero
// for a value without a lease, and has passed if the lease has ended.
type SaveFunc func(key, value []byte, expires time.Time) error

// WithSave returns a context in which a dry run calls save in place of node.RestoreDryRun.Write.
func WithSave(ctx context.Context, save SaveFunc) context.Context {
	return context.WithValue(ctx, saveKey{}, save)
}

// Save returns the function of WithSave, or nil.
func Save(ctx context.Context) SaveFunc {
	save, _ := ctx.Value(saveKey{}).(SaveFunc)
	return save
}

// WithoutTTL returns a context in which the restore of a DynamoDB table disables its TTL.
func WithoutTTL(ctx context.Context) context.Context { return context.WithValue(ctx, noTTL{}, true) }

// KeepsTTL reports whether ctx does not come from WithoutTTL.
func KeepsTTL(ctx context.Context) bool { return ctx.Value(noTTL{}) == nil }

// WithWarn returns a context in which a restore calls warn with what the operator must know before it changes anything.
func WithWarn(ctx context.Context, warn func(text string)) context.Context {
	return context.WithValue(ctx, warnKey{}, warn)
}

// Warns reports whether ctx comes from WithWarn.
func Warns(ctx context.Context) bool { return ctx.Value(warnKey{}) != nil }

// Warn calls the function of WithWarn, if there is one.
func Warn(ctx context.Context, text string) {
	if warn, ok := ctx.Value(warnKey{}).(func(string)); ok {
		warn(text)
	}
}
