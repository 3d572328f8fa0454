package client

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/kv"
)

var descriptorKey = kv.Interval{Key: []byte(catalog.DescriptorKey)}

func (c *Client) tableHome(name string) (*Client, error) {
	home, bad := catalog.Home(string(c.conn.Name), name)
	if bad != nil {
		return nil, tableError(ErrTableArgument, bad.Next, "%s", bad.Cause)
	}
	return c.Keyspace(home).actingAs(c.as), nil
}

// Table opens a table of the client's keyspace, with one read. It acts for the client's
// user, who must have logged in with [Client.LoginTable] if the table requires that.
func (c *Client) Table(ctx context.Context, name string) (*Table, error) {
	home, err := c.tableHome(name)
	if err != nil {
		return nil, err
	}
	return openTable(ctx, name, home)
}

// TableVerified is [Client.Table] with a verified read, so it opens a table without a quorum.
// Only a quorum can report that the table does not exist. o.Receipt is ignored.
func (c *Client) TableVerified(ctx context.Context, name string, o VerifyOptions) (*Table, error) {
	home, err := c.tableHome(name)
	if err != nil {
		return nil, err
	}
	o.Receipt = false
	pair, _, _, err := home.GetVerified(ctx, descriptorKey.Key, o)
	if err != nil && !errors.Is(err, kv.CodeNotLoggedIn) { // openTable explains how to log in
		return nil, err
	}
	if d, ok := decodeDescriptor(pair.Value); ok {
		return newTable(name, home, d), nil
	}
	return openTable(ctx, name, home)
}

func openTable(ctx context.Context, name string, home *Client) (*Table, error) {
	found, revision, err := home.Range(home.soon(ctx), kv.Range{Interval: descriptorKey})
	switch {
	case errors.Is(err, kv.CodeNotLoggedIn):
		return nil, tableError(kv.CodeNotLoggedIn, "run `tagma user login NAME --table "+shell.Word(name)+"`", "%v", kv.CodeNotLoggedIn)
	case err != nil:
		return nil, err
	case len(found.KVs) == 0:
		return nil, missingTable(ctx, name, home)
	}
	d, ok := decodeDescriptor(found.KVs[0].Value)
	if !ok {
		return nil, Refuse("use a newer release, or restore the key's earlier value", "key %q in keyspace %q is not a table descriptor of format %d to %d", descriptorKey.Key, home.conn.Name, fixedFormat, orderedFormat)
	}
	t := newTable(name, home, d)
	t.opened = revision
	return t, nil
}

// missingTable says why a home has no descriptor.
func missingTable(ctx context.Context, name string, home *Client) error {
	const next = "see `tagma table ls` and `tagma table create`"
	switch found, revision, err := home.Range(home.soon(ctx), kv.Range{Interval: kv.Interval{Key: creationKeys.Key, End: append(slices.Clip(descriptorKey.Key), 0)}, KeysOnly: true}); {
	case err != nil && !needsUser(err):
		return err
	case found.Count > 0 && bytes.HasPrefix(found.KVs[0].Key, creationKeys.Key):
		return tableError(errUnfinishedTable, "repeat `tagma table create`, or roll it back with `tagma table delete`", "table %q does not exist: its creation is unfinished", name)
	case err == nil && found.Count == 0 && revision > conn.EmptyRevision:
		return tableError(ErrNoTable, next, "table %q does not exist: it was deleted", name)
	}
	return tableError(ErrNoTable, next, "table %q does not exist", name)
}

func newTable(name string, home *Client, d descriptor) *Table {
	return &Table{name: name, layout: d, home: home, tree: home.shards.of(d.table(string(home.conn.Name)), d.grows())}
}

// uncachedTable returns a table that knows only its roots, and shares nothing that it learns.
func uncachedTable(name string, home *Client, d descriptor) *Table {
	t := &Table{name: name, layout: d, home: home, tree: new(atomic.Pointer[shardTree])}
	t.tree.Store(newShardTree(d.table(string(home.conn.Name)), d.grows()))
	return t
}

// explain replaces a refusal with ErrNoTable if the descriptor is gone. It covers the shards
// that an earlier release has locked, which Client.explainRefusal does not recognize.
// At a quota, it says how to compact a table.
func (t *Table) explain(ctx context.Context, err error) error {
	if errors.Is(err, ErrQuota) && !Unknown(err) {
		cause, next := advice.Split(err)
		compact := catalog.CompactCommand(string(t.home.conn.Name))
		return tableError(ErrQuota, "old revisions count too, so delete them with `"+compact+"`; otherwise "+next, "%s", cause) //quoted: by CompactCommand
	}
	if !needsUser(err) || Unknown(err) {
		return err
	}
	if now, failed := openTable(ctx, t.name, t.home); errors.Is(failed, ErrNoTable) || failed == nil && now.layout.ID != t.layout.ID {
		return tableError(ErrNoTable, "open it again if it was recreated", "table %q was deleted", t.name)
	}
	return err
}
