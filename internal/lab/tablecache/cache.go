package tablecache

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// Cache holds some keys as they were at Cursor. To survive a restart, save all fields together.
type Cache struct {
	Keys   kv.Interval
	Values map[string]string
	Cursor string // empty: the keys must be listed
}

// Follow applies changes for as long as changed returns true. After an error, wait and call it again.
func (c *Cache) Follow(ctx context.Context, t *client.Table, changed func() bool) error {
	if c.Cursor == "" {
		if err := c.list(ctx, t); err != nil {
			return err
		}
	}
	for r, err := range t.Watch(ctx, c.Keys, client.TableWatchOptions{Cursor: c.Cursor, Progress: true}) {
		if errors.Is(err, client.ErrStaleCursor) {
			c.Cursor = ""
		}
		if err != nil {
			return err
		}
		for _, e := range r.Events {
			if e.Deleted {
				delete(c.Values, string(e.KV.Key))
			} else {
				c.Values[string(e.KV.Key)] = string(e.KV.Value)
			}
		}
		c.Cursor = r.Cursor
		if !changed() {
			break
		}
	}
	return nil
}

func (c *Cache) list(ctx context.Context, t *client.Table) error {
	values := map[string]string{}
	cursor, err := t.List(ctx, kv.Range{Interval: c.Keys, NoCount: true}, "", func(page kv.RangeReply, _ int64) error {
		for _, pair := range page.KVs {
			values[string(pair.Key)] = string(pair.Value)
		}
		return nil
	})
	if err == nil {
		c.Values, c.Cursor = values, cursor
	}
	return err
}
