package client

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/kv"
)

// The index of a keyspace's tables has a key for each, which depends on the table's format (catalog.IndexKey). A creator
// writes it before the descriptor, so one that fails or loses a race leaves a key for no table, or a second key.

func (c *Client) tableIndex() *Client { return c.Keyspace(string(c.conn.Name) + catalog.IndexSuffix) }

// Tables lists the names of the keyspace's tables in ascending order.
func (c *Client) Tables(ctx context.Context) (names []string, err error) {
	listed, err := indexedNames(ctx, c)
	if err != nil {
		return nil, err
	}
	for some := range slices.Chunk(listed, tablesAtOnce) {
		for i, err := range c.tryTables(ctx, some) {
			switch {
			case err == nil || needsUser(err) || errors.Is(err, ErrDenied):
				names = append(names, some[i])
			case !errors.Is(err, ErrNoTable) && !errors.Is(err, ErrTableArgument):
				return names, err
			}
		}
	}
	return names, nil
}

// indexedNames returns the names in the index of c's keyspace, in ascending order. Some may be of no table.
func indexedNames(ctx context.Context, c *Client) (listed []string, _ error) {
	err := c.tableIndex().Pages(ctx, kv.Range{Interval: allKeys, KeysOnly: true}, func(page kv.RangeReply, _ int64) error {
		for _, pair := range page.KVs {
			listed = append(listed, catalog.NameOf(pair.Key))
		}
		return nil
	})
	slices.Sort(listed)
	return slices.Compact(listed), err
}

// tablesAtOnce is how many tables Tables opens concurrently.
const tablesAtOnce = 32

// tryTables opens tables concurrently, and returns an error or nil for each.
func (c *Client) tryTables(ctx context.Context, names []string) []error {
	together, errs := c.fanOut(len(names)), make([]error, len(names))
	var opening sync.WaitGroup
	for i, name := range names {
		opening.Go(func() { _, errs[i] = together.Table(ctx, name) })
	}
	opening.Wait()
	return errs
}

// CorrectIndex lists a table under the key for its format, and under no other if the client may delete those.
// If the client may not read the table's descriptor, it only makes sure that the table has some key.
func (p ControlPlane) CorrectIndex(ctx context.Context, name string) error {
	c := p.Client
	index := c.tableIndex()
	entries, err := indexEntries(ctx, index, name) // before the descriptor, so that they are not those of a later table
	if err != nil {
		return err
	}
	t, err := c.Table(ctx, name)
	hidden := needsUser(err) || errors.Is(err, ErrDenied)
	if hidden && len(entries) > 0 {
		return nil
	}
	if err != nil && !hidden {
		return err
	}
	key := catalog.IndexKey(name, !hidden && t.layout.ordered())
	others := slices.DeleteFunc(slices.Clone(entries), func(entry kv.KV) bool { return bytes.Equal(entry.Key, key) })
	if len(others) == len(entries) {
		if _, _, err := index.Put(ctx, kv.Put{Key: key}); err != nil {
			return err
		}
	}
	for _, entry := range others {
		if err := deleteEntry(ctx, index, entry); err != nil && !mayNotErase(err) { // listings skip a second key
			return err
		}
	}
	return nil
}

// indexEntries reads the keys that list a table.
func indexEntries(ctx context.Context, index *Client, name string) (entries []kv.KV, _ error) {
	for _, ordered := range []bool{false, true} {
		entry, found, err := index.Get(ctx, catalog.IndexKey(name, ordered))
		if err != nil {
			return nil, err
		}
		if found {
			entries = append(entries, entry)
		}
	}
	return entries, nil
}

// deleteEntry deletes a key of the index, unless it was written since it was read.
func deleteEntry(ctx context.Context, index *Client, entry kv.KV) error {
	_, _, err := index.Txn(ctx, kv.Txn{Compares: []kv.Compare{kv.ModIs(entry.Key, entry.Mod)}, Then: []kv.Op{kv.DeleteRange{Interval: kv.Key(entry.Key)}}})
	return err
}
