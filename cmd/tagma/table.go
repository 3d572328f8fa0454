package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
)

// tableReport is the JSON output of the table commands.
type tableReport struct {
	Format int    `json:"format"`
	Name   string `json:"name"`
	*client.TableLayout
	Placement []shardEntry `json:"placement,omitempty"`
}

type shardEntry struct {
	Shard int `json:"shard"`
	keyspaceEntry
	Nodes []int `json:"nodes"`
}

func (a *app) tableCmd() *cobra.Command {
	ls := a.leaf("ls", "List the keyspace's tables", "", func(cmd *cobra.Command, c *client.Client, _ []string) error {
		names, err := c.Tables(cmd.Context())
		if err != nil {
			return err
		}
		return a.list(struct {
			Format int      `json:"format"`
			Tables []string `json:"tables"`
		}{1, append([]string{}, names...)}, names)
	})
	ls.Aliases = []string{"list"}

	var keep uint32
	compact := a.leaf("compact NAME", "Compact the history of all shards", "orders --keep 1000", func(cmd *cobra.Command, c *client.Client, given []string) error {
		t, err := c.Table(cmd.Context(), given[0])
		if err == nil {
			err = t.Compact(cmd.Context(), int64(keep))
		}
		if err != nil {
			return err
		}
		return a.tell(tableReport{Format: 1, Name: given[0]}, "compacted table %s", given[0])
	})
	compact.Flags().Uint32Var(&keep, "keep", 10000, "`number` of past revisions that each shard keeps")

	var yes bool
	remove := a.leaf("delete NAME", "Delete a table with its shards, history and users", "orders --yes", func(cmd *cobra.Command, c *client.Client, given []string) error {
		if !yes {
			return usage("add --yes to confirm", "deleting table %q cannot be undone", given[0])
		}
		if err := c.DeleteTable(cmd.Context(), given[0]); err != nil {
			return err
		}
		return a.tell(tableReport{Format: 1, Name: given[0]}, "deleted table %s", given[0])
	})
	remove.Long = `Delete removes a table, and the nodes return its disk space in the background. It works
at the quota and on a full disk. If it is interrupted, repeat it with any key that may
delete the table. It also rolls back an interrupted tagma table create.`
	remove.Flags().BoolVar(&yes, "yes", false, "confirm the deletion")

	cmd := groupCmd("table", "Manage tables, whose keys are spread over the groups")
	cmd.AddCommand(a.tableCreateCmd(), ls, a.tableDescribeCmd(), compact, remove)
	return cmd
}

func (a *app) tableCreateCmd() *cobra.Command {
	var o client.TableOptions
	var protect bool
	cmd := a.leaf("create NAME", "Create a table", "orders --route-separator /", func(cmd *cobra.Command, c *client.Client, given []string) (err error) {
		if o.Shards == 0 {
			return usage("choose another number", "a table has 1 to %d shards, not 0", client.MaxShards)
		}
		if protect {
			if o.RootPassword, err = a.newPassword(cmd.Context(), kv.Root); err != nil {
				return err
			}
		}
		t, err := c.CreateTable(cmd.Context(), given[0], o)
		if errors.Is(err, client.ErrTableArgument) {
			return usage("", "%v", err)
		} else if err != nil {
			return err
		}
		layout := t.Layout()
		return a.tell(tableReport{Format: 1, Name: given[0], TableLayout: &layout}, "created table %s with %d shards", given[0], layout.Shards)
	})
	cmd.Long = `Create makes a table, whose keys are hashed over several keyspaces, its shards. Use it
with --table on put, get, del, txn, watch, load, dump and bench.

A key's route selects its shard, and a transaction must stay within one route. By
default each key is its own route. With --route-separator /, the keys ann/cart and
ann/total share the route ann/. Shards and routes cannot be changed later.`
	f := cmd.Flags()
	f.IntVar(&o.Shards, "shards", client.DefaultShards, fmt.Sprintf("`number` of shards, at most %d", client.MaxShards))
	f.StringVar(&o.RouteSeparator, "route-separator", "", "`text` that ends a key's route")
	f.IntVar(&o.RouteDepth, "route-depth", 0, "`number` of separators in a route (default 1)")
	f.BoolVar(&protect, "auth", false, "enable authentication; root's password is read from standard input")
	return cmd
}

func (a *app) tableDescribeCmd() *cobra.Command {
	var key string
	cmd := a.leaf("describe NAME", "Show a table's routes, and where its shards live", "orders --key ann/cart", func(cmd *cobra.Command, c *client.Client, given []string) error {
		ctx := cmd.Context()
		t, err := c.Table(ctx, given[0])
		if err != nil {
			return err
		}
		layout := t.Layout()
		report := tableReport{Format: 1, Name: given[0], TableLayout: &layout}
		return a.withConn("", func(conn *admin.Conn) error {
			view, _, err := conn.View(ctx)
			if err != nil {
				return err
			}
			var incomplete error
			for shard, name := range t.Keyspaces() {
				if key != "" && shard != t.ShardOf([]byte(key)) {
					continue
				}
				g := view.Owner([]byte(name))
				k, err := conn.Keyspace(ctx, g.ID, []byte(name))
				if err != nil {
					if k = (control.KeyspaceUsage{Name: name}); !errors.Is(err, admin.ErrNoDirectory) {
						a.notice("the size of shard %d is unknown: %s", shard, oneLine(err.Error()))
						incomplete = errBad
					}
				}
				report.Placement = append(report.Placement, shardEntry{shard, newKeyspaceEntry(g.ID, k), g.Seats.Nodes})
			}
			return cmp.Or(a.printListing(report.text(), report), incomplete)
		})
	})
	cmd.Flags().StringVar(&key, "key", "", "show only the shard of this `key`")
	return cmd
}

func (r tableReport) text() *listing {
	text, route := new(listing), "the whole key"
	if r.RouteDepth > 0 {
		route = fmt.Sprintf("the key up to occurrence %d of %q", r.RouteDepth, r.RouteSeparator)
	}
	text.line("table\t%s\nshards\t%d\nroute\t%s\n\nSHARD\tKEYSPACE\tGROUP\tNODES\tSIZE", r.Name, r.Shards, route)
	for _, s := range r.Placement {
		text.line("%d\t%s\t%d\t%s\t%s", s.Shard, displayName(s.Name), s.Group, numbers(s.Nodes), s.size())
	}
	return text
}
