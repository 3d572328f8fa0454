package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/health"
)

const (
	// hintWait bounds the search for tables in other keyspaces, where they are only a hint.
	hintWait = 2 * time.Second
	// maxHinted is how many tables a hint names.
	maxHinted = 3
)

// tableList is the output of `table ls -w json`. Tables and Details are only those of the command's keyspace.
type tableList struct {
	Format  int           `json:"format"`
	Tables  []string      `json:"tables"`
	Details []tableReport `json:"details,omitempty"`
	Others  []tableReport `json:"other_tables,omitempty"`

	Deleted []deletedTable `json:"deleted_tables,omitempty"` // of the command's keyspace, by name

	Unavailable []uint64 `json:"unavailable_groups,omitempty"` // Others may lack their tables
}

func (a *app) tableLsCmd() *cobra.Command {
	var long bool
	cmd := a.leaf("ls", "List tables, with their size and load", "--long", func(cmd *cobra.Command, c *client.Client, _ []string) error {
		ctx, everywhere := cmd.Context(), !cmd.Flags().Changed("keyspace")
		names, err := c.Tables(ctx)
		// A key that is confined to other keyspaces is shown their tables before the error. JSON has only the error.
		denied := everywhere && a.format != "json" && errors.Is(err, client.ErrDenied)
		if err != nil && !denied {
			return err
		}
		list := tableList{Format: 1, Tables: append([]string{}, names...)}
		if !denied {
			if list.Deleted, err = a.deletedTables(ctx, c); err != nil {
				return err
			}
		}
		onTerminal := a.format == "simple" && isTerminal(a.out)
		if !long && a.format != "json" && !onTerminal {
			wantsHint := len(names) == 0 || isTerminal(a.err) // a script that has its names does not wait for all groups
			return a.listTableNames(ctx, list, everywhere && wantsHint, err)
		}
		countFor := a.timeout
		if a.format == "json" && !long { // scripts poll this, and a count visits every key
			countFor = 0
		}
		a.measureTables(ctx, c, &list, everywhere, countFor)
		if len(list.Details)+len(list.Others) == 0 {
			return cmp.Or(admin.Interrupted(ctx), a.listTableNames(ctx, list, false, err))
		}
		return cmp.Or(admin.Interrupted(ctx), a.printListing(tablesText(slices.Concat(list.Details, list.Others)), list), err)
	})
	cmd.Aliases = []string{"list"}
	cmd.Long = `Ls lists the tables of --keyspace. On a terminal, with --long and with -w json, it also shows
the size, keys, shards, groups and load of each table that the user may open. With -w json,
keys are counted only if --long is given too.

Without --keyspace, it adds the tables of all other keyspaces that the key may see, such as
DynamoDB's. That lists every keyspace of every group, so a script that polls should give
--keyspace. JSON has those tables in "other_tables". If ls prints only names, it mentions
them on standard error, provided that this is a terminal or that there are no names.

` + rateHelp + "\n\n" + countingHelp
	cmd.Flags().BoolVar(&long, "long", false, "show sizes also if the output is not a terminal, and count keys also with -w json")
	return cmd
}

// listTableNames prints the names unless the keyspace was denied. Scripts pass those names to other commands,
// so the tables of other keyspaces go to standard error.
func (a *app) listTableNames(ctx context.Context, list tableList, everywhere bool, denied error) error {
	err := denied
	if err == nil {
		err = a.list(list, list.Tables)
	}
	var others []health.Keyspace
	if everywhere {
		others = a.tablesElsewhere(ctx)
	}
	if len(others) > 0 {
		a.notice("not listed: %s; add --long to see the tables of all keyspaces", describeTables(others))
	} else if len(list.Tables) == 0 && denied == nil {
		a.notice("keyspace %q has no tables; name another with --keyspace, or see `tagma keyspace ls`", a.keyspace)
	}
	return err
}

// tablesElsewhere returns those tables of other keyspaces that it finds quickly.
func (a *app) tablesElsewhere(ctx context.Context) (tables []health.Keyspace) {
	ctx, cancel := context.WithTimeout(ctx, hintWait)
	defer cancel()
	_ = a.withConn("", func(conn *admin.Conn) error { // the command's result does not depend on a hint
		v, err := viewOf(ctx, conn)
		if err == nil {
			tables, _ = tablesOutside(ctx, v, a.keyspace)
		}
		return err
	})
	return tables
}

// tablesOutside returns the tables of all keyspaces but one, by ascending home, and the groups that have not answered.
// It lists every keyspace that the key may see.
func tablesOutside(ctx context.Context, v clusterView, keyspace string) (tables []health.Keyspace, unavailable []uint64) {
	var members []health.Keyspace
	for _, g := range health.ListKeyspaces(ctx, v.conn, v.Snapshot) {
		if g.Err != nil {
			unavailable = append(unavailable, g.Group)
		}
		for _, k := range g.Keyspaces {
			if _, inTable := shard.HomeOf(k.Name); inTable && !k.Deleting {
				members = append(members, health.Keyspace{Name: k.Name, Group: g.Group})
			}
		}
	}
	tables = slices.DeleteFunc(health.FoldTables(members), func(t health.Keyspace) bool { return t.Parent == keyspace })
	slices.SortFunc(tables, func(a, b health.Keyspace) int { return cmp.Compare(a.Name, b.Name) })
	return tables, unavailable
}

func describeTables(tables []health.Keyspace) string {
	var names []string
	for _, t := range tables[:min(len(tables), maxHinted)] {
		names = append(names, health.DescribeKeyspace(t.Name))
	}
	if len(tables) > maxHinted {
		names = append(names, fmt.Sprintf("and %d more", len(tables)-maxHinted))
	}
	return strings.Join(names, ", ")
}

// suggestKeyspace replaces the next step of a missing table's error, if other keyspaces have a table of that name.
func (a *app) suggestKeyspace(ctx context.Context, err error, name string) error {
	missing, ok := errors.AsType[*client.Error](err)
	if !ok || !errors.Is(err, client.ErrNoTable) {
		return err
	}
	others := slices.DeleteFunc(a.tablesElsewhere(ctx), func(t health.Keyspace) bool { return t.Table != name })
	if len(others) == 0 {
		return err
	}
	advised := *missing
	advised.Next = fmt.Sprintf("there is %s, so add --keyspace=%s", describeTables(others), shell.Word(others[0].Parent))
	return &advised
}

// measureTables fills in Details and, if everywhere is set, Others.
func (a *app) measureTables(ctx context.Context, c *client.Client, list *tableList, everywhere bool, countFor time.Duration) {
	for _, name := range list.Tables {
		list.Details = append(list.Details, tableReport{Format: 1, Name: name, Keyspace: a.keyspace, Rate: new(health.UnknownRate)})
	}
	err := a.withTableMeter(ctx, c, countFor, func(m tableMeter) error {
		list.Details = m.measureAll(ctx, list.Details)
		if !everywhere {
			return nil
		}
		var others []health.Keyspace
		if others, list.Unavailable = tablesOutside(ctx, m.view, a.keyspace); len(list.Unavailable) > 0 {
			a.notice("groups %v do not answer, so tables of other keyspaces may be missing", list.Unavailable)
		}
		for _, t := range others {
			list.Others = append(list.Others, tableReport{Format: 1, Name: t.Table, Keyspace: t.Parent})
		}
		list.Others = slices.DeleteFunc(m.measureAll(ctx, list.Others), func(r tableReport) bool { return r.Rate == nil })
		return nil
	})
	if err != nil {
		a.notice("the sizes are unknown: %s", oneLine(err.Error()))
	}
}

// measureAll completes reports that have only names. It leaves alone those of tables that do not exist.
func (m tableMeter) measureAll(ctx context.Context, tables []tableReport) []tableReport {
	return health.Each(tables, func(r tableReport) tableReport {
		home, invalid := catalog.Home(r.Keyspace, r.Name)
		if invalid != nil || r.Keyspace == "" {
			return r
		}
		switch t, err := m.c.Keyspace(r.Keyspace).Table(ctx, r.Name); {
		case err == nil:
			r, _ = m.measure(ctx, r.Keyspace, r.Name, t, "")
			r.Placement = nil
		case !errors.Is(err, client.ErrNoTable): // it needs a login, for example
			r.Rate = new(m.sources().Table(home))
		}
		return r
	})
}

func tablesText(tables []tableReport) *listing {
	text := new(listing)
	text.line("TABLE\tSIZE\tKEYS\tSHARDS\tGROUPS\tGROWS\tLOAD\tCALLS\tKEYSPACE")
	for _, r := range tables {
		figures := "unknown\tunknown\tunknown\tunknown\tunknown"
		if r.TableSize != nil {
			figures = fmt.Sprintf("%s\t%s\t%d\t%d\t%s", r.size(), keyCount(r.Keys), r.shards, len(r.Groups), map[bool]string{true: "yes", false: "no"}[*r.Grows])
		}
		text.line("%s\t%s\t%s\t%s", r.Name, figures, r.Columns(), displayName(r.Keyspace))
	}
	return text
}
