package restorectx

import (
	"context"
	"time"
)

type saveKey struct{}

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
