package wholesystem

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/kv"
)

const rowsPrefix = "rows/"

// growth fills a table until its shards split, and reads and watches it meanwhile.
type growth struct {
	*run
	table  *client.Table
	ledger model.Ledger

	mu     sync.Mutex
	mirror model.Mirror
}

func (r *run) startGrowth(ctx context.Context) (application, error) {
	layout := client.TableLayout{Shards: 2, RouteSeparator: "/", RouteDepth: 2}
	table, err := r.client.CreateTable(ctx, "growth", client.TableOptions{TableLayout: layout})
	if err != nil {
		return nil, err
	}
	g, rows := &growth{run: r, table: table, mirror: model.Mirror{}}, kv.Prefix([]byte(rowsPrefix))
	empty, err := table.Page(ctx, kv.Range{Interval: rows}, "")
	if err != nil {
		return nil, err
	}
	r.background.Go(func() {
		for revision, err := range table.Watch(ctx, rows, client.TableWatchOptions{Cursor: empty.Cursor, Progress: true}) {
			if err == nil {
				r.note("the watch of a table", g.receive(revision.Revision))
			} else if ctx.Err() == nil {
				r.note("the watch of a table", model.Watches.Violated("it has ended: %v", err))
			}
		}
	})
	return g, nil
}

func (g *growth) receive(r client.Revision) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mirror.Apply(r)
}

func (g *growth) step(ctx context.Context) error {
	ctx, cancel := impatient(ctx)
	defer cancel()
	route := fmt.Sprint(rowsPrefix, rand.IntN(32), "/")
	switch rand.IntN(8) {
	case 0:
		_, err := g.list(ctx)
		return err
	case 1:
		return g.readPages(ctx)
	case 2:
		return g.putLeased(ctx, route)
	case 3:
		end := g.ledger.Write(route+"0", "")
		_, _, err := g.table.Delete(ctx, kv.DeleteRange{Interval: kv.Key([]byte(route + "0"))})
		end(model.OutcomeOf(err))
		return err
	}
	return g.putAll(ctx, route)
}

func (g *growth) putAll(ctx context.Context, route string) error {
	var puts []kv.Put
	var ends []func(model.Outcome)
	for row := range 4 {
		key, value := fmt.Sprint(route, row), g.unique("v")+strings.Repeat(".", 800)
		puts, ends = append(puts, kv.Put{Key: []byte(key), Value: []byte(value)}), append(ends, g.ledger.Write(key, value))
	}
	failures := g.table.PutAll(ctx, puts)
	for i, err := range failures {
		ends[i](model.OutcomeOf(err))
	}
	g.history.Info("rows", "route", route, "errors", failures)
	return errors.Join(failures...)
}

// putLeased requires that a key goes with its lease, wherever a split has taken it.
func (g *growth) putLeased(ctx context.Context, route string) error {
	key := []byte(g.unique("leased-" + route))
	shard, err := g.table.Route(kv.Key(key))
	if err != nil {
		return err
	}
	lease, err := shard.Grant(ctx, 60)
	if err != nil {
		return err
	}
	if _, _, err := g.table.Put(ctx, kv.Put{Key: key, Lease: lease.ID}); err != nil {
		return err
	}
	if _, err := shard.Revoke(ctx, lease.ID); err != nil {
		return err
	}
	_, found, err := g.table.Get(ctx, key)
	if found {
		return model.Outcomes.Violated("%s has outlived the revocation of its lease", key)
	}
	return err
}

func (g *growth) list(ctx context.Context) (found []kv.KV, _ error) {
	called := model.Now()
	_, err := g.table.List(ctx, kv.Range{Interval: kv.Prefix([]byte(rowsPrefix))}, "", func(page kv.RangeReply, _ int64) error {
		found = append(found, page.KVs...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return found, g.ledger.CheckAll(valuesOf(found), model.Since(called))
}

// readPages reads all rows in pages, which a cursor ties to one state.
func (g *growth) readPages(ctx context.Context) error {
	var found []kv.KV
	called, op := model.Now(), kv.Range{Interval: kv.Prefix([]byte(rowsPrefix)), Limit: 24}
	for cursor := ""; ; {
		page, err := g.table.Page(ctx, op, cursor)
		if err != nil {
			return err
		}
		if found = append(found, page.KVs...); !page.More {
			return g.ledger.CheckAll(valuesOf(found), model.Since(called))
		}
		op.Key, cursor = page.Next, page.Cursor
	}
}

// verify fails until the watch has caught up.
func (g *growth) verify(ctx context.Context) error {
	found, err := g.list(ctx)
	if err != nil {
		return err
	}
	shards, err := g.table.Shards(ctx)
	g.history.Info("grown", "rows", len(found), "shards", len(shards))
	want := model.Mirror{}
	for _, pair := range found {
		want[string(pair.Key)] = model.StateOf(pair)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !maps.Equal(g.mirror, want) {
		return fmt.Errorf("the watch of a table has %d rows that differ from the table's %d", len(g.mirror), len(want))
	}
	return err
}

// catalog creates, uses and deletes tables. It never repeats a creation, so interrupted ones remain for the deletion.
type catalog struct {
	*run
	owner *client.Client
	last  string // the newest table
	// late has the tables whose creation has had an unknown outcome, and that no deletion has found.
	// Their first request may still execute.
	late map[string]bool
}

func (r *run) startCatalog(context.Context) (application, error) {
	return &catalog{run: r, owner: r.client.Keyspace("catalog"), late: map[string]bool{}}, nil
}

func (c *catalog) step(ctx context.Context) error {
	ctx, cancel := impatient(ctx)
	defer cancel()
	if c.last != "" {
		if err := c.owner.DeleteTable(ctx, c.last); err == nil {
			delete(c.late, c.last)
		} else if !errors.Is(err, client.ErrNoTable) {
			return err
		}
	}
	name, fixed := c.unique("table"), rand.IntN(2) == 0
	c.last = name
	table, err := c.owner.CreateTable(ctx, name, client.TableOptions{Fixed: fixed, TableLayout: client.TableLayout{Shards: 2}})
	c.late[name] = client.Unknown(err)
	if c.history.Info("create table", "name", name, "fixed", fixed, "error", err); err != nil {
		return err
	}
	if _, _, err = table.Put(ctx, kv.Put{Key: []byte(name)}); err == nil && fixed {
		table, err = c.owner.UpgradeTable(ctx, name)
	}
	if err != nil {
		return err
	}
	all, _, err := table.Range(ctx, kv.Range{Interval: kv.Prefix([]byte("table"))})
	if err == nil && len(all.KVs) != 1 {
		return model.Durability.Violated("%s has %d keys after one put", name, len(all.KVs))
	}
	return err
}

func (c *catalog) verify(ctx context.Context) error {
	listed, err := c.owner.Tables(ctx)
	listed = slices.DeleteFunc(listed, func(name string) bool { return c.late[name] })
	if err == nil && !slices.Equal(listed, []string{c.last}) { // the last step has worked
		return model.Outcomes.Violated("the tables are %q, but only %q should remain", listed, c.last)
	}
	return err
}
