package cli

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

// tableReport is the JSON output of the table commands.
type tableReport struct {
	Format int    `json:"format"`
	Name   string `json:"name"`
	*client.TableLayout
	Grows   *bool          `json:"grows,omitempty"`
	History *historyReport `json:"history,omitempty"`
	*health.TableSize
	Placement []shardEntry `json:"placement,omitempty"`
	Keyspace  string       `json:"keyspace,omitempty"` // in which it was created
	*health.Rate

	shards int // at present
}

func newTableReport(name string, t *client.Table) tableReport {
	return tableReport{Format: 1, Name: name, TableLayout: new(t.Layout()), Grows: new(t.Grows())}
}

func (a *app) tableCmd() *cobra.Command {
	var yes, remains bool
	remove := a.leaf("delete NAME", "Delete a table with its shards, history and users", "orders --yes", func(cmd *cobra.Command, c *client.Client, given []string) error {
		if !yes {
			return usage("add --yes to confirm", "deleting table %q cannot be undone", given[0])
		}
		if !remains {
			if err := a.deleteTable(cmd, c, given[0]); err != nil {
				return err
			}
		}
		purged, err := purgeRemains(cmd.Context(), c, given[0])
		if err != nil {
			return err
		}
		report := tableReport{Format: 1, Name: given[0]}
		if remains {
			return a.tell(report, "removed the remains of deleted tables named %s (%d)", given[0], purged)
		}
		return a.tell(report, "deleted table %s", given[0])
	})
	remove.Long = `Delete removes a table, and the nodes return its disk space in the background. It works
at the quota and on a full disk. If it is interrupted, repeat it with any key that may
delete the table. It needs the admin right, and refuses a permanent table.

It also rolls back an interrupted tagma table create. It spares a table
that is restored while it runs, and refuses a DynamoDB table that has deletion protection.

DynamoDB's DeleteTable keeps the data of a table with a stream for 24 hours. This command
keeps nothing, and also removes those remains of earlier tables of the name. With --remains,
it removes only them.`
	remove.Flags().BoolVar(&remains, "remains", false, "remove only what deleted DynamoDB tables of this name have kept")
	remove.Flags().BoolVar(&yes, "yes", false, "confirm the deletion")
	remove.Flags().BoolVar(&a.raw, "raw", false, "ignore the deletion protection of a DynamoDB table")

	cmd := groupCmd("table", "Manage tables, whose keys are spread over the groups")
	cmd.AddCommand(a.tableCreateCmd(), a.tableLsCmd(), a.tableDescribeCmd(), a.tableUpgradeCmd(), a.tableCompactCmd(), remove)
	return cmd
}

// deleteTable deletes the table that it has opened first, and so spares one that is restored meanwhile.
func (a *app) deleteTable(cmd *cobra.Command, c *client.Client, name string) error {
	ctx, plane := cmd.Context(), c.ControlPlane()
	t, err := c.Table(ctx, name)
	if errors.Is(err, client.ErrNoTable) {
		return plane.RollBackCreation(ctx, name)
	}
	if err != nil {
		return err
	}
	if a.raw {
		t = t.Raw()
	}
	return plane.DropTable(ctx, t, schema.Row) // as a gateway does, in case it is a DynamoDB table
}

func (a *app) tableCreateCmd() *cobra.Command {
	var o client.TableOptions
	var protect bool
	var history historyFlag
	cmd := a.leaf("create NAME", "Create a table", "orders --route-separator /", func(cmd *cobra.Command, c *client.Client, given []string) (err error) {
		if o.Shards == 0 && cmd.Flags().Changed("shards") {
			return usage("choose another number", "a table has 1 to %d shards, not 0", client.MaxShards)
		}
		if history.period != 0 {
			if err := a.checkTableAdmin(cmd.Context(), c, given[0]); err != nil {
				return err
			}
		}
		if protect {
			if o.RootPassword, err = a.newPassword(cmd.Context(), kv.Root); err != nil {
				return err
			}
		}
		t, err := c.CreateTable(cmd.Context(), given[0], o)
		if errors.Is(err, client.ErrOpenTable) {
			cause, _ := advice.Split(err)
			a.notice("%s", cause)
			if o.RootPassword, err = a.newPassword(cmd.Context(), kv.Root); err != nil {
				return err
			}
			t, err = c.CreateTable(cmd.Context(), given[0], o)
		}
		if errors.Is(err, client.ErrTableArgument) {
			return usage("", "%v", err)
		} else if err != nil {
			return err
		}
		if history.period != 0 {
			if err := a.setFirstHistory(cmd.Context(), t, given[0], history); err != nil {
				return err
			}
		}
		return a.tell(newTableReport(given[0], t), "created table %s with %d shards", given[0], t.Layout().Shards)
	})
	cmd.Long = `Create makes a table, whose keys are hashed over several keyspaces, its shards. Use it
with --table on put, get, del, txn, watch, load, dump and bench. Shards split by themselves as
they grow, and the cluster spreads them over its groups.

A key's route selects its shard, and a transaction is cheapest within one route. By
default each key is its own route. With --route-separator /, the keys ann/cart and
ann/total share the route ann/. Routes cannot be changed later.

With --auth, every shard has authentication enabled before the table becomes visible. If
that is interrupted, repeat it with the same password, or roll it back with tagma table
delete. Without that password, remove the empty shards that tagma keyspace ls --all lists
with tagma keyspace delete.

With --table, the commands auth, user and role change all shards. If one fails halfway,
repeat it, or undo it with the opposite command, which works even on a full disk. If a
change of your own password was interrupted, log in with the old one and then the new.`
	f := cmd.Flags()
	f.IntVar(&o.Shards, "shards", 0, fmt.Sprintf("`number` of shards at the start, at most %d (default: enough for balance, up to %d; with --fixed, %[2]d)", client.MaxShards, client.DefaultShards))
	f.BoolVar(&o.Fixed, "fixed", false, "never split the shards, for programs that rely on their number")
	f.StringVar(&o.RouteSeparator, "route-separator", "", "`text` that ends a key's route")
	f.IntVar(&o.RouteDepth, "route-depth", 0, "`number` of separators in a route (default 1)")
	f.Var(&history, "history", historyFlagHelp)
	f.BoolVar(&protect, "auth", false, "enable authentication, as is the default if the keyspace has it; root's password is read from standard input")
	return cmd
}

func (a *app) tableUpgradeCmd() *cobra.Command {
	cmd := a.leaf("upgrade NAME", "Let a fixed table grow", "orders", func(cmd *cobra.Command, c *client.Client, given []string) error {
		t, err := c.UpgradeTable(cmd.Context(), given[0])
		if err != nil {
			return err
		}
		return a.tell(newTableReport(given[0], t), "table %s grows by itself", given[0])
	})
	cmd.Long = `Upgrade lets the shards of a fixed table split and compact themselves. It copies nothing,
and the table stays in use. If it is interrupted, repeat it. It cannot be undone.

Programs need no change unless they rely on the number of shards.`
	return cmd
}
