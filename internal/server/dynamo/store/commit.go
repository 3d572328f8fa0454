package store

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// MaxRoutes bounds the partitions of a transaction's items and index entries, with one more for each table and one for the token.
// A cluster limits the shards, of which there are at most as many. Unlike those, the routes stay the same as a table grows.
const MaxRoutes = 256

// Change is what a request does to one item.
type Change struct {
	Ref
	// Apply returns the item after the change, or nil to delete it. old is nil if there is none. It is called again
	// after each conflict, so it must have no effects.
	Apply func(s *schema.Table, old attr.Map) (attr.Map, error)
	// Expiry says that Apply deletes the item for its TTL, which the tombstone then records. It needs protocol.Writers.
	Expiry bool
}

// ErrUnchanged is returned by a Change's Apply to succeed without writing.
var ErrUnchanged = errors.New("the item stays as it is")

// Outcome is the result of a Change.
type Outcome struct {
	Old, New attr.Map
	Written  bool
	Err      error // of Apply, or because an index cannot have the new item
}

// item is a row of a commit.
type item struct {
	guard    *guard
	row      []byte
	read     bool // by an earlier attempt
	seen     sighting
	old, new attr.Map
	written  bool
	expired  bool // the last change that was written is an Expiry

	conditions []kv.Compare // on the row, beside its revision, if the commit writes any item
}

// apply evaluates a change on top of the earlier ones of this attempt.
func (it *item) apply(c *Change) Outcome {
	o, s := Outcome{Old: it.new}, it.guard.table.Schema
	o.New, o.Err = c.Apply(s, o.Old)
	if errors.Is(o.Err, ErrUnchanged) {
		return Outcome{Old: o.Old, New: o.Old}
	} else if o.Err == nil && o.New != nil {
		o.Err = s.CheckIndexKeys(o.Old, o.New)
	}
	if o.Err == nil {
		it.new, it.written, o.Written = o.New, true, true
		it.expired = c.Expiry
	}
	return o
}

// txn returns the item's share of a transaction.
func (it *item) txn(unchanged kv.Compare, writes bool) kv.Txn {
	op := kv.Txn{Compares: []kv.Compare{unchanged}}
	if !writes {
		return op
	}
	if op.Compares = append(op.Compares, it.conditions...); !it.written {
		return op
	}
	op.Then = it.guard.table.Schema.EntryChanges(it.row, it.old, it.new)
	if it.new == nil {
		op.Then = append(op.Then, kv.DeleteRange{Interval: kv.Key(it.row), Expired: it.expired})
	} else {
		op.Then = append(op.Then, kv.Put{Key: it.row, Value: attr.Encode(it.new)})
	}
	return op
}

// commit is one atomic write, with all its attempts.
type commit struct {
	store  *Store
	items  []*item // of different rows
	guards []*guard
	token  *tokenRow // may be nil
	// unexplained says that the first attempt's compares have failed, and that no item was found changed.
	unexplained bool
	// lost says that the last attempt's compares have failed, and raced that an item was found changed at any time.
	lost, raced bool
	// evaluate applies the changes to the items as they were read, and reports whether to write.
	evaluate func() bool
}

// add makes a row part of the commit.
func (c *commit) add(r Ref) *item {
	it := &item{row: r.Row}
	for _, g := range c.guards {
		if g.table.id() == r.Table.id() {
			it.guard = g
		}
	}
	if it.guard == nil {
		it.guard = &guard{r.Table, r.Table.fenceFor(r.Row)}
		c.guards = append(c.guards, it.guard)
	}
	c.items = append(c.items, it)
	return it
}

// run makes attempts until one holds. It never makes another after an unknown outcome.
func (c *commit) run(ctx context.Context) (err error) {
	held := memory.NewHold(ctx) // until the request ends, because its answer may have the items
	defer func() {
		if err != nil { // the other writes of a batch may need the memory
			held.Release()
		}
	}()
	turn := c.store.client.NewTurn()
	defer turn.End(ctx)
	retry := newRetries()
	if done, err := c.tryOptimistically(ctx, &held, retry.end); done {
		return err
	}
	for ; ; held.Release() {
		if err := c.read(ctx, 0, &held); err != nil {
			return err
		}
		if err := c.renewIfToBlame(ctx, retry.end); err != nil {
			return err
		}
		writes := c.evaluate()
		c.store.Pause(BeforeCommit)
		if !writes && len(c.items) == 1 && c.token == nil { // a single read needs no confirmation
			return nil
		}
		parts, err := c.parts(writes, &held)
		if err != nil {
			return err
		}
		done, err := turn.Commit(ctx, parts...)
		if c.lost = !done && err == nil; !c.lost {
			return err
		}
		c.store.Counts.Conflicts.Add(1)
		if err := retry.wait(ctx); err != nil {
			return err
		}
		if !writes {
			continue
		}
		if err := c.prepareRetry(ctx, turn, retry.end); err != nil {
			return err
		}
	}
}

// prepareRetry follows a write whose compares have failed. The cause may be a guard or another writer, so it renews
// the guards while it waits for its turn.
func (c *commit) prepareRetry(ctx context.Context, turn *client.Turn, end time.Time) error {
	return async.Each(1+len(c.guards), readsAtOnce, func(i int) error {
		if i > 0 {
			return c.store.renew(ctx, c.guards[i-1], end)
		}
		waiting, cancel := context.WithDeadline(ctx, end)
		defer cancel()
		return turn.Await(waiting)
	})
}

func (c *commit) read(ctx context.Context, maxAge time.Duration, held *memory.Hold) error {
	refs := make([]Ref, 0, len(c.items)+1)
	for _, it := range c.items {
		refs = append(refs, Ref{it.guard.table, it.row})
		it.old, it.new = nil, nil // those of an earlier attempt are no longer reserved
	}
	if c.token != nil {
		refs = append(refs, c.token.Ref)
	}
	_, err := fetch(ctx, refs, maxAge, func(i int, r fetched) (_ bool, err error) {
		if i == len(c.items) {
			return true, c.token.check(ctx, c.store, r)
		}
		it := c.items[i]
		if it.read && it.seen.mod != r.pair.Mod {
			it.guard.table.contended.add(it.row)
			c.unexplained = false
			c.raced = true
		}
		it.read = true
		it.old, err = decode(held, r.pair)
		it.seen, it.new, it.written = r.sighting(), it.old, false
		return true, err
	})
	return err
}

// parts returns the transaction. Unless it writes, it only confirms that all reads were true at one moment.
func (c *commit) parts(writes bool, held *memory.Hold) ([]client.Part, error) {
	if err := c.reserveValues(writes, held); err != nil {
		return nil, err
	}
	parts, routes := make([]client.Part, 0, len(c.items)+len(c.guards)+1), routeSet{}
	add := func(t *Table, op kv.Txn) {
		parts = append(parts, t.rowsFor(1).Part(op))
		routes.add(t, op.Compares[0].Key)
		for _, write := range op.Then {
			switch write := write.(type) {
			case kv.Put:
				routes.add(t, write.Key)
			case kv.DeleteRange:
				routes.add(t, write.Key)
			}
		}
	}
	for _, it := range c.items {
		add(it.guard.table, it.txn(it.seen.unchanged(it.row), writes))
	}
	if c.token != nil {
		add(c.token.Table, c.token.txn(writes))
	}
	if !writes {
		return parts, nil
	}
	for _, g := range c.guards {
		add(g.table, kv.Txn{Compares: g.compares()})
	}
	if len(routes) > MaxRoutes {
		return nil, apierr.Invalid("The transaction needs %d partitions for its items, their index entries, its tables and its token, and the limit is %d. Use fewer items.", len(routes), MaxRoutes)
	}
	return parts, nil
}

// reserveValues adds the memory for the rows that the commit will write to held. An update can make a large item of a short request.
func (c *commit) reserveValues(writes bool, held *memory.Hold) error {
	const copies = 4 // of a row: itself, its part, the client's check and the signed request
	var rows, encoding int
	for _, it := range c.items {
		if writes && it.written && it.new != nil {
			stored := attr.StoredSize(it.new)
			it.guard.table.sizes.noteBytes(len(it.row) + stored)
			rows += stored + len(it.row)*(1+2*len(it.guard.table.Schema.Indexes))
			encoding = max(encoding, attr.Footprint(it.new)) // of the library's form, for one item at a time
		}
	}
	return held.Add(copies*rows + encoding)
}

// routeSet has routes, each in place of a row of its table.
type routeSet map[rowID]struct{}

func (s routeSet) add(t *Table, key []byte) {
	route, _, _ := bytes.Cut(key, []byte(schema.Separator))
	s[rowID{t.id(), string(route)}] = struct{}{}
}
