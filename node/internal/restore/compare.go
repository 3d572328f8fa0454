package restore

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// comparison is how the keyspaces of a plan differ from those that they would replace.
type comparison struct {
	known                           bool // the present keyspaces were read
	sameShards, sameKeys, sameRules bool
	returning                       map[string]bool        // see returningRights
	access                          keptAccess             // of the present keyspaces
	accessHashes                    map[string]wire.Digest // likewise, by name
}

// compare needs rows of the key-value machine. If present is nil, everything differs.
func (p *restorePlan) compare(ctx context.Context, present *savedKeyspaces) (comparison, error) {
	known := present != nil
	c := comparison{known: known, sameShards: known, sameKeys: known, sameRules: known, returning: map[string]bool{}, accessHashes: map[string]wire.Digest{}}
	for _, k := range p.keyspaces {
		var rows machine.Rows = storage.NewMemRows()
		if known {
			plane, err := present.plane(k.name)
			if err != nil {
				return c, err
			}
			stored, usage := plane.Keyspace([]byte(k.name))
			if usage.Deleting { // its rows are incomplete
				return p.compare(ctx, nil)
			}
			rows, c.sameKeys = stored, c.sameKeys && !isLocked(plane, k.name)
		}
		c.add(ctx, k, rows)
	}
	return c, ctx.Err()
}

func (c *comparison) add(ctx context.Context, k *plannedKeyspace, present machine.Rows) {
	wasShard, hadSplit := shardKind(k.saved)
	isShard, hasSplit := shardKind(present)
	access := readAccess(k.name, present)
	c.sameShards = c.sameShards && wasShard == isShard && hadSplit == hasSplit
	c.sameKeys = c.sameKeys && c.sameShards && (hasSplit || sameKeys(ctx, k.saved, present))
	c.sameRules = c.sameRules && access.sameRules(readAccess(k.name, k.saved))
	c.access, c.accessHashes[k.name] = append(c.access, access), hashAccess(present)
	if hasSplit { // it answers no question about its users, so any may be new
		present = storage.NewMemRows()
	}
	for _, right := range returningRights(k.saved, present) {
		c.returning[right] = true
	}
}

// rights lists what returns on one line.
func (c *comparison) rights() string {
	return strings.Join(slices.Sorted(maps.Keys(c.returning)), ", ")
}

// isLocked reports whether a keyspace has a prepared part, whose writes may be acknowledged already.
func isLocked(p host.Plane, keyspace string) bool {
	l := p.NextOpenLedger("")
	for l != nil && l.Keyspace != keyspace {
		l = p.NextOpenLedger(l.Keyspace)
	}
	return l != nil && l.Locked()
}

// sameKeys reports whether two keyspaces are known to have the same keys, values and leases of keys.
func sameKeys(ctx context.Context, a, b machine.Rows) bool {
	left, right := &keyReader{rows: unguarded(a), from: []byte{0}}, &keyReader{rows: unguarded(b), from: []byte{0}}
	for ctx.Err() == nil {
		x, y := left.next(), right.next()
		if x == nil || y == nil {
			return x == y && left.err == nil && right.err == nil
		}
		if !bytes.Equal(x.Key, y.Key) || !bytes.Equal(x.Value, y.Value) || x.Lease != y.Lease {
			break
		}
	}
	return false
}

// keyReader reads the current keys of a keyspace in pages.
type keyReader struct {
	rows machine.Rows
	page []kv.KV
	from []byte // of the next page; empty after the last
	err  error
}

// next returns nil at the end, and after an error.
func (r *keyReader) next() *kv.KV {
	for len(r.page) == 0 {
		if len(r.from) == 0 {
			return nil
		}
		var reply kv.RangeReply
		reply, r.err = ask[kv.RangeReply](r.rows, kv.Range{Interval: kv.Interval{Key: r.from, End: []byte{0}}, Part: true})
		r.page, r.from = reply.KVs, reply.Rest
		if len(reply.Next) > 0 {
			r.from = reply.Next
		}
	}
	first := &r.page[0]
	r.page = r.page[1:]
	return first
}
