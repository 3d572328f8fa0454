package client

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// UpgradeTable lets a fixed table grow. It copies nothing, and the table stays in use. If it
// is interrupted, repeat it. It needs the admin right and, with authentication enabled, the root role.
// A permanent table refuses with kv.CodePermanent.
func (c *Client) UpgradeTable(ctx context.Context, name string) (*Table, error) {
	t, err := c.Table(ctx, name)
	if err != nil || t.layout.grows() {
		return t, err
	}
	found, ok, err := t.home.Get(ctx, descriptorKey.Key)
	if now, _ := decodeDescriptor(found.Value); err != nil || !ok || now.ID != t.layout.ID {
		return nil, cmp.Or(err, t.deleted())
	}
	if err := t.home.ControlPlane().RequireErase(ctx); err != nil {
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

// initRoots gives each root its header, unless it has it.
func (t *Table) initRoots(ctx context.Context) error {
	return cmp.Or(shardWalk{table: t, mode: asKeyspace, leaf: func(c *Client) error {
		n := c.part.node
		if n.Depth > 0 {
			return nil
		}
		h := shard.Header{Table: n.tree.table, Place: n.Place}
		_, err := c.Execute(ctx, kv.InitShard{Header: h.Encode()})
		return err
	}}.all()...)
}
