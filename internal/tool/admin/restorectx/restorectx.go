package restorectx

import (
	"context"
	"time"
)

type (
	noSpareKeys struct{}
	saveKey     struct{}
)

// WithoutSpareKeys returns a context in which a new cluster gives no second key to the clients that keep theirs.
func WithoutSpareKeys(ctx context.Context) context.Context {
	return context.WithValue(ctx, noSpareKeys{}, true)
}

// SpareKeys reports whether ctx does not come from WithoutSpareKeys.
func SpareKeys(ctx context.Context) bool { return ctx.Value(noSpareKeys{}) == nil }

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
