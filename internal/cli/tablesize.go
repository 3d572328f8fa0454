package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
)

type shardEntry struct {
	Shard int    `json:"shard"` // its position among the table's present shards
	Place string `json:"place"`
	keyspaceEntry
	Keys  *int64 `json:"keys"` // null: not counted
	Nodes []int  `json:"nodes"`
}

const countingHelp = `Keys are counted by reading them. Their number is unknown if the user may not read all of
them, or if that takes longer than --timeout.`

// tableMeter measures tables for one command.
type tableMeter struct {
	a        *app
	c        *client.Client
	view     clusterView
	counting context.Context // ends when keys are no longer counted
	sources  func() health.Sources
}

// withTableMeter calls use with a meter that counts keys for at most countFor.
func (a *app) withTableMeter(ctx context.Context, c *client.Client, countFor time.Duration, use func(tableMeter) error) error {
	return a.withConn("", func(conn *admin.Conn) error {
		view, err := viewOf(ctx, conn)
		if err != nil {
			return err
		}
		counting, cancel := context.WithTimeout(ctx, countFor)
		defer cancel()
		return use(tableMeter{a, c, view, counting, a.askSources(ctx, view)})
	})
}

// measure reports on a table or, unless key is empty, on the shard of that key. The problems say what is missing.
func (m tableMeter) measure(ctx context.Context, keyspace, name string, t *client.Table, key string) (r tableReport, problems []error) {
	r = newTableReport(name, t)
	home, _ := catalog.Home(keyspace, name) // the table is open, so its name is valid
	all, err := t.Shards(ctx)
	if err != nil {
		problems = append(problems, fmt.Errorf("shards may be missing: %w", err))
	}
	first, shards := 0, all
	if key != "" {
		number := t.ShardOf([]byte(key))
		holder := t.Keyspaces()[number]
		first = max(slices.IndexFunc(all, func(s client.TableShard) bool { return s.Keyspace == holder }), 0)
		shards = all[first : first+1]
	}
	sizes := health.MeasureShards(ctx, m.counting, m.view.conn, m.view.Snapshot, m.c, m.a.user, shards)
	for i, s := range sizes {
		if s.Err != nil {
			problems = append(problems, fmt.Errorf("the size of shard %s is unknown: %w", s.Place, s.Err))
		}
		r.Placement = append(r.Placement, shardEntry{first + i, s.Place, newKeyspaceEntry(s.Group.ID, s.Usage, m.sources()), s.Keys, s.Group.Seats.Nodes})
	}
	if r.shards = len(all); key == "" {
		sum := health.SumShards(sizes)
		sum.AddBranches(ctx, m.view.conn, m.view.Snapshot, m.c, shard.Table{Home: home, ID: t.ID(), Roots: t.Layout().Shards}, all)
		r.TableSize, sum.Whole = &sum, sum.Whole && err == nil
	}
	r.Keyspace, r.Rate = keyspace, new(m.sources().Table(home))
	return r, problems
}

func (a *app) tableDescribeCmd() *cobra.Command {
	var key string
	cmd := a.leaf("describe NAME", "Show a table's size, load, routes and history, and where its shards live", "orders --key ann/cart", func(cmd *cobra.Command, c *client.Client, given []string) error {
		ctx := cmd.Context()
		t, err := c.Table(ctx, given[0])
		if err != nil {
			return a.suggestKeyspace(ctx, err, given[0])
		}
		return a.withTableMeter(ctx, c, a.timeout, func(m tableMeter) error {
			report, problems := m.measure(ctx, a.keyspace, given[0], t, key)
			if t.Grows() && len(problems) == 0 { // a shard that has not answered would only be waited for again
				home, _ := catalog.Home(a.keyspace, given[0])
				permanent, unknown := m.view.conn.Permanent(ctx, m.view.Snapshot, home)
				if h, err := t.History(ctx); err == nil && unknown == nil {
					report.History = newHistoryReport(h, m.view.Policy.History())
					if permanent {
						report.History.Keeps, report.History.Permanent = periodText(client.KeepForever), true
					}
				} else {
					problems = append(problems, fmt.Errorf("the history is unknown: %w", cmp.Or(err, unknown)))
				}
			}
			var incomplete error
			for _, problem := range problems {
				if errors.Is(problem, client.ErrNoTable) {
					return errors.Unwrap(problem)
				}
				a.notice("%s", oneLine(problem.Error()))
				incomplete = errBad
			}
			return cmp.Or(a.printListing(report.text(), report), incomplete)
		})
	})
	cmd.Long = `Describe shows a table and each of its shards. Shard 3/01 comes from shard 3 by two splits.
If a shard does not answer, describe shows the others and exits with code 4.
The table's size also includes its descriptor, and what is left of shards that have split.

` + rateHelp + "\n\n" + countingHelp
	cmd.Flags().StringVar(&key, "key", "", "show only the shard of this `key`")
	return cmd
}

func (r tableReport) text() *listing {
	text, route, growth := new(listing), "the whole key", "no; see `tagma table upgrade`"
	if r.RouteDepth > 0 {
		route = fmt.Sprintf("the key up to occurrence %d of %q", r.RouteDepth, r.RouteSeparator)
	}
	if *r.Grows {
		growth = "yes"
	}
	text.line("table\t%s\nkeyspace\t%s\nshards\t%d\nroute\t%s\ngrows\t%s", r.Name, displayName(r.Keyspace), r.shards, route, growth)
	if r.History != nil {
		text.line("history\t%s", r.History.text())
	}
	if r.TableSize != nil {
		text.line("size\t%s\nkeys\t%s\ngroups\t%d", r.size(), keyCount(r.Keys), len(r.Groups))
	}
	text.rate(*r.Rate)
	text.line("\nSHARD\tKEYSPACE\tGROUP\tNODES\tSIZE\tKEYS\tLOAD\tCALLS")
	for _, s := range r.Placement {
		text.line("%s\t%s\t%d\t%s\t%s\t%s\t%s", s.Place, displayName(s.Name), s.Group, numbers(s.Nodes), s.size(), keyCount(s.Keys), s.Columns())
	}
	return text
}

func (r tableReport) size() string { return keyspaceEntry{Bytes: r.Bytes, Counted: r.Whole}.size() }

func keyCount(keys *int64) string {
	if keys == nil {
		return "unknown"
	}
	return strconv.FormatInt(*keys, 10)
}
