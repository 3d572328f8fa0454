package series

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/internal/state/engine"
)

// ErrLayers reports intact files that hold another state than their chain names.
var ErrLayers = errors.New("the layers do not add up to the state root")

// Load fills an empty store with the state of a chain, and returns the number of its entries.
// It has then compared every row and tree node with the chain's root, and no row is missing.
func (s Series) Load(ctx context.Context, c *Chain, e *engine.Engine) (entries int, _ error) {
	var errRead error
	accepted := true
	root, err := e.Load(c.Seq, c.Record, func(yield func(engine.Entry) bool) {
		errRead = s.Read(c, func(x engine.Entry) bool {
			entries++
			accepted = x.Kind != engine.EntryDigest
			return accepted && ctx.Err() == nil && yield(x)
		})
	})
	if failed := cmp.Or(ctx.Err(), errRead, e.Err()); failed != nil {
		return entries, failed
	}
	if err != nil || !accepted || root != c.Root {
		return entries, s.wrongRoot(c, err)
	}
	return entries, nil
}

func (s Series) wrongRoot(c *Chain, cause error) error {
	return errors.Join(fmt.Errorf("%s, group %d: %w", s, c.Group, ErrLayers), cause)
}

// ExportOf returns the saved state of an engine.
func ExportOf(ctx context.Context, e *engine.Engine) Export {
	return func(yield func(engine.Entry) bool) error {
		e.Export(func(x engine.Entry) bool { return ctx.Err() == nil && yield(x) })
		return cmp.Or(ctx.Err(), e.Err())
	}
}
