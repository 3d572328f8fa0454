package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"strings"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
)

// Table T of keyspace K uses these keyspaces, so a key confined to "K/tables/T/*" can use
// that table and no other:
//
//	K/tables          the index: one key for each table, used only for listing
//	K/tables/T/       the table's home, which holds its descriptor
//	K/tables/T/ID-N   a shard
const (
	tableIndexSuffix = "/tables"
	maxShardSuffix   = 20 // bytes of ID-N
)

var descriptorKey = kv.Interval{Key: []byte("descriptor")}

// TableOptions are the settings of [Client.CreateTable].
type TableOptions struct {
	TableLayout
	// RootPassword, if not empty, adds the user root and enables authentication on all
	// shards before the table becomes visible. The new Table then acts for root.
	RootPassword string
}

func (c *Client) tableIndex() *Client { return c.Keyspace(string(c.keyspace) + tableIndexSuffix) }

func (c *Client) tableHome(name string) (*Client, error) {
	if !tableName.MatchString(name) {
		return nil, tableError(ErrTableArgument, "use 1 to 64 letters, digits, dots, hyphens and underscores", "%.80q is not a valid table name", name)
	}
	home := string(c.keyspace) + tableIndexSuffix + "/" + name + "/"
	if excess := len(home) + maxShardSuffix - pbft.MaxKeyspace; excess > 0 {
		return nil, tableError(ErrTableArgument, "shorten one of them", "the names of the keyspace and the table are %d bytes too long", excess)
	}
	return c.Keyspace(home).AsLogin(c.as.User, c.as.Salt), nil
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
	pair, ok, err := home.Get(home.Soon(ctx), descriptorKey.Key)
	switch {
	case errors.Is(err, kv.CodeNotLoggedIn):
		return nil, tableError(kv.CodeNotLoggedIn, "run `tagma user login NAME --table "+name+"`", "%v", kv.CodeNotLoggedIn)
	case err != nil:
		return nil, err
	case !ok:
		return nil, tableError(ErrNoTable, "see `tagma table ls` and `tagma table create`", "table %q does not exist", name)
	}
	d, ok := decodeDescriptor(pair.Value)
	if !ok {
		return nil, Refuse("use a newer release, or restore the key's earlier value", "key %q in keyspace %q is not a table descriptor of format %d", descriptorKey.Key, home.keyspace, descriptorFormat)
	}
	return newTable(name, home, d), nil
}

func newTable(name string, home *Client, d descriptor) *Table {
	t := &Table{name: name, layout: d, home: home}
	for _, keyspace := range t.Keyspaces() {
		t.shards = append(t.shards, &Client{shared: home.bind(binding{keyspace: keyspace, shard: true}), as: home.as, borrowed: true})
	}
	return t
}

// CreateTable creates a table that belongs to the client's keyspace. It shares no keys or
// users with that keyspace. If the name is taken, the error wraps [ErrTableExists].
func (c *Client) CreateTable(ctx context.Context, name string, o TableOptions) (*Table, error) {
	d := descriptor{descriptorFormat, strings.ToLower(rand.Text()[:12]), o.TableLayout}
	if d.Shards = cmp.Or(d.Shards, DefaultShards); d.RouteSeparator != "" {
		d.RouteDepth = cmp.Or(d.RouteDepth, 1)
	}
	home, err := c.tableHome(name)
	if err = cmp.Or(err, d.check()); err != nil {
		return nil, err
	}
	if _, err = openTable(ctx, name, home); err == nil || needsUser(err) {
		return nil, tableExists(name)
	} else if !errors.Is(err, ErrNoTable) {
		return nil, err
	}
	if _, _, err := c.tableIndex().Put(ctx, kv.Put{Key: []byte(name)}); err != nil {
		return nil, err
	}
	t := newTable(name, home, d)
	if o.RootPassword != "" {
		if err := t.publishProtected(ctx, o.RootPassword); err != nil {
			return nil, err
		}
		return c.LoginTable(ctx, name, kv.Root, o.RootPassword)
	}
	if err := t.publish(ctx); err != nil {
		return nil, err
	}
	return t, nil
}

func tableExists(name string) error {
	return tableError(ErrTableExists, "choose another name, or see `tagma table describe`", "table %q already exists", name)
}

func (t *Table) publish(ctx context.Context) error {
	raw, err := json.Marshal(t.layout)
	if err != nil {
		return err
	}
	reply, _, err := t.home.Txn(ctx, kv.Txn{Compares: []kv.Compare{{Interval: descriptorKey, Target: kv.TargetCreate}},
		Then: []kv.Op{kv.Put{Key: descriptorKey.Key, Value: raw}}})
	if err == nil && !reply.Succeeded {
		return tableExists(t.name)
	}
	return err
}

// Tables lists the names of the keyspace's tables in ascending order.
func (c *Client) Tables(ctx context.Context) (names []string, err error) {
	err = c.tableIndex().Pages(ctx, kv.Range{Interval: allKeys, KeysOnly: true}, func(page kv.RangeReply, _ int64) error {
		for _, pair := range page.KVs {
			switch _, err := c.Table(ctx, string(pair.Key)); {
			case err == nil || needsUser(err) || errors.Is(err, ErrDenied):
				names = append(names, string(pair.Key))
			case !errors.Is(err, ErrNoTable) && !errors.Is(err, ErrTableArgument): // a failed creation leaves its name
				return err
			}
		}
		return nil
	})
	return names, err
}

// DeleteTable deletes a table's keys, history and users. It locks the shards first, so
// Tables that are still open fail instead of writing where nobody will read. If it is
// interrupted, repeat it with the same client key.
func (c *Client) DeleteTable(ctx context.Context, name string) error {
	t, err := c.Table(ctx, name)
	if err != nil {
		return err
	}
	if _, err := t.home.Execute(ctx, kv.Access{Do: kv.AccessCheck, Role: kv.Root}); err != nil {
		return err
	}
	// A key that may not write the index must fail before it has deleted anything.
	if _, _, err := c.tableIndex().Put(ctx, kv.Put{Key: []byte(name)}); err != nil {
		return err
	}
	if err := t.destroy(ctx, c.tableIndex()); err != nil {
		return &Error{Outcome: pbft.OutcomeUnknown, Err: err, Cause: "the table may be partly deleted (" + err.Error() + ")", Next: "repeat the deletion with the same client directory"}
	}
	return nil
}

func (t *Table) destroy(ctx context.Context, index *Client) error {
	if err := cmp.Or(eachShard(t.shards, func(_ int, c *Client) error { return c.lockAndEmpty(ctx) })...); err != nil {
		return err
	}
	if err := t.home.clearAccess(ctx); err != nil {
		return err
	}
	if _, _, err := index.Delete(ctx, kv.DeleteRange{Interval: kv.Interval{Key: []byte(t.name)}}); err != nil {
		return err
	}
	_, _, err := t.home.Delete(ctx, kv.DeleteRange{Interval: descriptorKey})
	return err
}

// explain replaces the refusal of a deleted table's locked shard with ErrNoTable.
func (t *Table) explain(ctx context.Context, err error) error {
	if !needsUser(err) || Unknown(err) {
		return err
	}
	if now, failed := openTable(ctx, t.name, t.home); errors.Is(failed, ErrNoTable) || failed == nil && now.layout.ID != t.layout.ID {
		return tableError(ErrNoTable, "open it again if it was recreated", "table %q was deleted", t.name)
	}
	return err
}
