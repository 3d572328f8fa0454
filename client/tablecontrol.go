package client

import (
	"cmp"
	"context"
	"slices"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/kv"
)

// TableControl has the operations on a table that only Tagma's own servers and tools need.
// Like [ControlPlane], it may change in any release.
type TableControl struct{ table *Table }

// ControlPlane returns the part of t that is for Tagma's own servers and tools.
func (t *Table) ControlPlane() TableControl { return TableControl{t} }

// FanOut is [ControlPlane.FanOut] for a table.
func (x TableControl) FanOut(calls int) *Table { return x.table.through(x.table.home.fanOut(calls)) }

// through returns the table as a copy of its home's client reaches it.
func (t *Table) through(home *Client) *Table {
	if home == t.home {
		return t
	}
	other := *t
	other.home = home
	return &other
}

// PlaceOf returns the place of the route that has some keys, for Leaves. It is nil if they span several routes.
func (x TableControl) PlaceOf(keys kv.Interval) *shard.Place {
	t := x.table
	if !t.layout.inOneRoute(keys) {
		return nil
	}
	return new(t.tree.Load().table.Locate(keys.Key).Place())
}

// ChangePages yields the changes of some keys in a keyspace or one shard, in order, up to op.To.
// Unlike Client.RevisionsOf, it holds only one page at a time, however large a revision is.
// With op.Writers, the events have their writers, at any protocol version. For a table, call it in [TableControl.Leaves].
func (p ControlPlane) ChangePages(ctx context.Context, op kv.Changes, keys kv.Interval, yield func([]kv.Event) error) error {
	c := p.Client
	for op.From.Revision <= op.To {
		next, err := c.changesOfSome(ctx, op, keys, func(events []kv.Event) error {
			return yield(slices.DeleteFunc(events, func(e kv.Event) bool { return !keys.Contains(e.KV.Key) }))
		})
		if err != nil {
			return err
		}
		op.From = kv.Position{Revision: next}
	}
	return nil
}

// Leaves calls do, concurrently, with the client of each shard that holds keys of a place, or of the whole table if under is nil.
// If do returns the error that a shard gives once it has split, it is called for the children. If a restore has undone
// splits, discard is called and the walk starts again. A leaf may then be an ancestor of the place.
func (x TableControl) Leaves(ctx context.Context, under *shard.Place, discard func(), do func(shard.Place, *Client) error) error {
	t := x.table
	w := shardWalk{table: t, discard: discard, leaf: func(c *Client) error {
		if under != nil && !under.Overlaps(c.part.node.Place) {
			return nil
		}
		return do(c.part.node.Place, c)
	}}
	if under == nil {
		return t.explain(ctx, cmp.Or(w.all()...))
	}
	if under.Root < 0 || under.Root >= t.layout.Shards {
		return t.foreignCursor()
	}
	walk := func() []error {
		n := t.tree.Load().roots[under.Root]
		for children := n.children.Load(); children != nil && n.Depth < under.Depth; children = n.children.Load() {
			n = children[shard.Point{Bits: under.Prefix}.Bit(n.Depth)]
		}
		return w.from(n)
	}
	errs := walk()
	if slices.ContainsFunc(errs, isGone) {
		discard()
		errs = walk()
	}
	return t.explain(ctx, cmp.Or(errs...))
}
