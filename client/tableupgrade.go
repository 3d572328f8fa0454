package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// UpgradeTable lets a fixed table grow. It copies nothing, and the table stays in use. If it
// is interrupted, repeat it. With authentication enabled, it needs the root role.
//
// Programs that were built before protocol version 3 cannot open the table afterwards, and
// those that have it open fail in each shard that splits. Before that version is enabled,
// the error wraps errors.ErrUnsupported.
func (c *Client) UpgradeTable(ctx context.Context, name string) (*Table, error) {
	t, err := c.Table(ctx, name)
	if err != nil || t.layout.grows() {
		return t, err
	}
	if ok, err := t.home.shardsCanGrow(ctx); err != nil || !ok {
		return nil, cmp.Or(err, errCannotGrow)
	}
	found, ok, err := t.home.Get(ctx, descriptorKey.Key)
	if now, _ := decodeDescriptor(found.Value); err != nil || !ok || now.ID != t.layout.ID {
		return nil, cmp.Or(err, t.deleted())
	}
	if _, err := t.home.Execute(ctx, kv.Access{Do: kv.AccessCheck, Role: kv.Root}); err != nil {
		return nil, err
	}
	d := t.layout
	d.Format = growingFormat
	raw, err := json.Marshal(d)
	if err != nil {
		return nil, err
	}
	// The descriptor goes last, because it promises that every root has its header.
	if err = t.initRoots(ctx); err == nil {
		_, _, err = t.home.Txn(ctx, kv.Txn{Compares: []kv.Compare{kv.ModIs(descriptorKey.Key, found.Mod)}, Then: []kv.Op{kv.Put{Key: descriptorKey.Key, Value: raw}}})
	}
	if err != nil {
		return nil, t.explain(ctx, err)
	}
	switch now, err := c.Table(ctx, name); {
	case err != nil:
		return nil, err
	case now.layout.ID != d.ID:
		return nil, t.deleted()
	case !now.layout.grows():
		return nil, Refuse("repeat the upgrade", "another client has written the descriptor of table %q at the same time", name)
	default:
		return now, nil
	}
}

var errCannotGrow = Refuse("run `tagma upgrade`, and wait until it has finished", "%w: tables that grow need a newer protocol version in every group", errors.ErrUnsupported)

// shardsCanGrow reports whether the cluster's store knows shard headers.
func (c *Client) shardsCanGrow(ctx context.Context) (bool, error) {
	limits, err := c.groupLimits(ctx)
	return protocol.Has(limits.Protocol, protocol.Splits), err
}

// initRoots gives each root its header, unless it has it.
func (t *Table) initRoots(ctx context.Context) error {
	return cmp.Or(shardWalk{table: t, mode: asKeyspace, leaf: func(c *Client) error {
		n := c.part.node
		if n.Depth > 0 {
			return nil
		}
		h := shard.Header{Table: n.tree.table, Place: n.Place}
		_, err := c.Execute(ctx, kv.InitShard{Header: h.Encode()})
		if lacks(protocol.Splits, err) { // its group has not yet heard that the version is active
			return errCannotGrow
		}
		if h.Ordered && errors.Is(err, kv.CodeWrongShard) { // likewise
			return tableError(err, "try again", "the cluster's upgrade has not yet reached the group of shard %s", n)
		}
		return err
	}}.all()...)
}
