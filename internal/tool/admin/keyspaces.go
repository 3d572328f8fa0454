package admin

import (
	"context"
	"crypto/sha256"
	"encoding/binary"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func (c *Conn) listPage(ctx context.Context, group uint64, q *control.ListKeyspaces) (control.KeyspacePage, error) {
	raw, err := c.Group(group).ControlPlane().Read(ctx, control.EncodeOp(group, q))
	if err != nil {
		return control.KeyspacePage{}, err
	}
	return control.DecodeKeyspacePage(raw)
}

// Keyspaces lists, by ascending hash, the keyspaces within ranges that a group serves,
// that store something and that this connection's key may see.
func (c *Conn) Keyspaces(ctx context.Context, group uint64, ranges directory.Ranges) (list []control.KeyspaceUsage, _ error) {
	if len(ranges) == 0 {
		return nil, nil
	}
	position := func(hash [32]byte) uint64 { return uint64(binary.BigEndian.Uint32(hash[:])) }
	var q control.ListKeyspaces
	binary.BigEndian.PutUint32(q.From[:], uint32(ranges[0].Lo))
	for {
		page, err := c.listPage(ctx, group, &q)
		if err != nil {
			return nil, err
		}
		for _, k := range page.Keyspaces {
			if ranges.Has(position(k.Hash)) {
				list = append(list, k)
			}
		}
		if q.From = page.Next; !page.More || position(page.Next) >= ranges[len(ranges)-1].Hi {
			return list, nil
		}
	}
}

// Keyspace asks the owner of a keyspace for its size.
func (c *Conn) Keyspace(ctx context.Context, group uint64, name []byte) (control.KeyspaceUsage, error) {
	page, err := c.listPage(ctx, group, &control.ListKeyspaces{From: sha256.Sum256(name), Only: true})
	if err != nil {
		return control.KeyspaceUsage{}, err
	}
	if len(page.Keyspaces) == 0 {
		return control.KeyspaceUsage{}, client.Refuse("try again, with an operator's directory", "keyspace %q is changing its group right now, or is not visible to this key", name)
	}
	page.Keyspaces[0].Name = string(name)
	return page.Keyspaces[0], nil
}

// Permanent reports whether a keyspace that the key may read is permanent. A redacted
// directory does not say, so it then believes f+1 members of the keyspace's group.
func (c *Conn) Permanent(ctx context.Context, s *directory.Snapshot, name string) (bool, error) {
	if !s.Redacted {
		return s.Policy.Permanent.Covers([]byte(name)), nil
	}
	ctx, cancel := c.bound(ctx)
	defer cancel()
	answer := c.Group(s.Owner([]byte(name)).ID).ControlPlane().Query(ctx, []byte(control.PermanentQuery+name))
	if answer == nil {
		return false, client.Refuse("try again, or use an operator's directory", "too few replicas have said whether keyspace %q is permanent", name)
	}
	return string(answer) == control.IsPermanent, nil
}

// Restore has a group execute a control.Restore or Stage. A refusal is only in the result.
func (c *Conn) Restore(ctx context.Context, group uint64, op control.Op) (r control.RestoreResult, _ error) {
	raw, err := c.Order(ctx, group, op)
	if err != nil {
		return r, err
	}
	if codec.Decode(raw, &r) != nil {
		return control.RestoreResult{}, errUnreadable
	}
	return r, nil
}
